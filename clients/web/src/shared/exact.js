// Decides whether an integer arrives intact. dunlin-scripts has the same rule in src/payload.rs.

/**
 * Whether a number keeps these digits. JavaScript itself writes a large number with its shortest digits,
 * followed by zeros.
 * @param {string} digits Without a sign.
 */
export function isExactInteger(digits) {
  const number = Number(digits);
  return String(number) === digits || (digits.length <= 100 && number.toPrecision(digits.length) === digits);
}
