// Keeps clients from adding fields to the built-in objects that all rooms of a process share.
//
// In `votes[poll][name] = 1`, the poll `__proto__` or `constructor` leads to such an object, and a field that is added
// there, such as `isAdmin`, seems to exist everywhere. Freezing would also break `object.toString = ...` in packages.

/** Call it after the project has loaded its polyfills. */
export function closeIntrinsics() {
  for (const { prototype } of [Object, Array]) {
    const members = Object.values(Object.getOwnPropertyDescriptors(prototype)).map(({ value }) => value);
    for (const shared of [prototype, ...members]) Object.preventExtensions(shared);
  }
}
