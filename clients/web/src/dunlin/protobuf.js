// Reads the error body of a server that uses protobuf:
// `Error { string code = 1; string msg = 2; map<string, string> metadata = 3; }`.
import { parsed } from "./bytes.js";
import { protocolError } from "./errors.js";

/** Each field's first byte: its number, and the wire type for a length-delimited value. */
const FIELD_TAG = { first: 0x0a, second: 0x12, third: 0x1a };
/** Four bytes of a varint hold more than a packet's length. */
const FIELD_LENGTH_BITS_MAX = 28;

/**
 * Returns the fields that the same error has in JSON, or `null` if the body isn't this message.
 * @param {Uint8Array} body
 */
export function readProtobufError(body) {
  if (body[0] !== FIELD_TAG.first) return null;

  const fields = readFields(body);
  const [code, message] = readTextPair(fields);
  const entries = fields.filter(({ tag }) => tag === FIELD_TAG.third).map(({ value }) => readTextPair(readFields(value)));
  const details = entries.length > 0 ? Object.fromEntries(entries) : undefined;
  return { code: /^\d+$/.test(code) ? Number(code) : code, message, details };
}

/** @param {Uint8Array} bytes */
function readFields(bytes) {
  const fields = [];
  for (let offset = 0; offset < bytes.length; ) {
    const tag = bytes[offset++];

    let length = 0;
    let hasMore = true;
    for (let shift = 0; hasMore && shift < FIELD_LENGTH_BITS_MAX; shift += 7) {
      length |= (bytes[offset] & 0x7f) << shift;
      hasMore = bytes[offset++] > 0x7f;
    }
    if (hasMore || (tag & 7) !== 2 || offset + length > bytes.length) throw protocolError("malformed protobuf error");

    fields.push({ tag, value: bytes.subarray(offset, offset + length) });
    offset += length;
  }
  return fields;
}

/**
 * Decodes fields 1 and 2. Protobuf omits an empty string.
 * @param {{ tag: number, value: Uint8Array }[]} fields
 * @returns {string[]}
 */
function readTextPair(fields) {
  return [FIELD_TAG.first, FIELD_TAG.second].map((wanted) => {
    const field = fields.find(({ tag }) => tag === wanted);
    return field ? parsed(field.value, "protobuf error", String) : "";
  });
}
