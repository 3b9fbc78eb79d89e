// Tells users apart before a gate has seen their login. The token isn't verified, because the
// result only decides what to hide or discard.
import { runtime } from "./runtime.js";

const JWT_PAYLOAD = /\beyJ[\w-]*\.([\w-]+)\./;

/**
 * The `sub` of the first JWT anywhere in the login data, or `null`.
 * @param {unknown} user
 * @returns {string | null}
 */
export function subjectOf(user) {
  try {
    const payload = JWT_PAYLOAD.exec(JSON.stringify(user))?.[1];
    if (!payload) return null;

    const base64 = payload.replace(/-/g, "+").replace(/_/g, "/");
    return JSON.parse(runtime.atob(base64)).sub?.toString() ?? null;
  } catch {
    // The token is encrypted, or only resembles a JWT.
    return null;
  }
}
