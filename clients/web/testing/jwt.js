// jwt.js: unsigned tokens, for tests in which the client tells users apart.

/** @param {string} sub */
export function jwtOf(sub) {
  const parts = [{ alg: "none" }, { sub, name: "Zoë ???>>>" }];
  return `${parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".")}.`;
}
