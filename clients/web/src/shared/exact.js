// Decides whether an integer arrives intact. dunlin-scripts has the same rule in src/payload.rs.

/**
 * Whether JavaScript writes the number back with these digits. It uses the shortest ones, followed by zeros, so even
 * an ID that a number holds exactly would return as another.
 * @param {string} digits Without a sign.
 */
export function isExactInteger(digits) {
  return String(Number(digits)) === digits;
}
