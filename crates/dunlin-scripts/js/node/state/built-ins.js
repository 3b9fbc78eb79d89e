// The built-in classes that a state can hold without listing them. Their names and data are a stored format.

/** @typedef {{ class: Function, save(value: any): unknown, load(data: any, room?: object): unknown }} Custom */

const TYPED_ARRAYS = [
  Int8Array,
  Uint8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint16Array,
  Int32Array,
  Uint32Array,
  Float32Array,
  Float64Array,
  BigInt64Array,
  BigUint64Array,
];

/** @type {Record<string, Custom>} */
export const BUILT_INS = {
  $Date: {
    // A test's fake clock may have replaced the global class.
    class: structuredClone(new Date()).constructor,
    save: (date) => date.getTime(),
    load: (ms) => new Date(ms),
  },
  $RegExp: {
    class: RegExp,
    save: (pattern) => [pattern.source, pattern.flags, pattern.lastIndex],
    load: ([source, flags, lastIndex]) => Object.assign(new RegExp(source, flags), { lastIndex }),
  },
  $ArrayBuffer: {
    class: ArrayBuffer,
    save(buffer) {
      if (buffer.resizable) throw new TypeError("the buffer is resizable");
      return Buffer.from(buffer).toString("base64");
    },
    load(text) {
      // Decoding in place saves a copy of a large buffer.
      const buffer = new ArrayBuffer(Buffer.byteLength(text, "base64"));
      Buffer.from(buffer).write(text, "base64");
      return buffer;
    },
  },
  // Unlike other views, it is saved without its `buffer`, which can be a pool with other rooms' data.
  $Buffer: {
    class: Buffer,
    save: (buffer) => buffer.toString("base64"),
    load: (text) => Buffer.from(text, "base64"),
  },
  $DataView: {
    class: DataView,
    save: (view) => [view.buffer, view.byteOffset, view.byteLength],
    load: ([buffer, offset, length]) => new DataView(buffer, offset, length),
  },
};

for (const TypedArray of TYPED_ARRAYS) {
  BUILT_INS[`$${TypedArray.name}`] = {
    class: TypedArray,
    save: (array) => [array.buffer, array.byteOffset, array.length],
    load: ([buffer, offset, length]) => new TypedArray(buffer, offset, length),
  };
}
