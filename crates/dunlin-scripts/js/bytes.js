// Bytes within JSON, as `{"$bytes": "BASE64"}`. Both engines use this file. docs/protocol/message.md specifies the form.

/** Only Node has it, and a script may later add its own. QuickJS has the newer methods of `Uint8Array` instead. */
const { Buffer } = globalThis;
const NOT_BASE64 = /[^A-Za-z\d+/=]|=[^=]|===/;

/** @param {Uint8Array} bytes @returns {string} */
export function toBase64(bytes) {
  if (!Buffer) return /** @type {any} */ (bytes).toBase64();
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}

/** The result has its own buffer, and not a pool with other rooms' data. @param {string} text @returns {Uint8Array} */
export function fromBase64(text) {
  if (!Buffer) return /** @type {any} */ (Uint8Array).fromBase64(text);
  return new Uint8Array(Buffer.from(text, "base64"));
}

/** Returns the tagged form of a `Uint8Array` or `ArrayBuffer`, or else `undefined`. @param {any} value */
export function tagBytes(value) {
  const kind = value[Symbol.toStringTag];
  if (kind === "Uint8Array") return { $bytes: toBase64(value) };
  return kind === "ArrayBuffer" ? { $bytes: toBase64(new Uint8Array(value)) } : undefined;
}

/** Whether a receiver takes this object for bytes. @param {any} object */
export function isTagged(object) {
  const text = object.$bytes;
  return typeof text === "string" && Object.keys(object).length === 1 && text.length % 4 === 0 && !NOT_BASE64.test(text);
}

/** Replaces the tagged objects of freshly parsed JSON in place. @param {any} value @returns {any} */
export function reviveBytes(value) {
  if (typeof value !== "object" || value === null) return value;
  if (isTagged(value)) return fromBase64(value.$bytes);

  for (const key of Object.keys(value)) {
    if (typeof value[key] === "object") value[key] = reviveBytes(value[key]);
  }
  return value;
}
