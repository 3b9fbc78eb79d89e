// The first code in a Node process that runs rooms. It serves dunlin's other modules from memory, so that they
// always match the binary. Even an old Node must be able to parse this file. Read next: main.js.

/**
 * What src/node/launch.rs passes to the process.
 * @typedef {object} Setup
 * @property {string} entry
 * @property {boolean} isDev
 * @property {Record<string, string>} env
 * @property {Record<string, string>} modules Each module's code, by its path in the crate.
 * @property {{ turns: number, frames: number, lifeline: number }} sockets
 */

/** @param {Setup} setup */
exports.boot = function (setup) {
  const { registerHooks } = /** @type {import("./project.js").Modules} */ (require("module"));
  if (!registerHooks) {
    require("fs").writeSync(setup.sockets.lifeline, `${JSON.stringify({ TooOld: process.version })}\n`);
    return;
  }

  // A terminal or systemd may signal this process too, but dunlin still needs it to move and save the rooms.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => {});

  const root = "dunlin:/";
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const isRelative = specifier.startsWith(".") && String(context.parentURL).startsWith(root);
      const url = isRelative ? new URL(specifier, context.parentURL).href : specifier;
      return url.startsWith(root) ? { url, shortCircuit: true } : next(specifier, context);
    },
    load(url, context, next) {
      if (!url.startsWith(root)) return next(url, context);
      return { format: "module", source: setup.modules[url.slice(root.length)], shortCircuit: true };
    },
  });

  import(`${root}js/node/main.js`).then(({ main }) => {
    hooks.deregister();
    // Node defines these for code from the standard input. Packages would mistake themselves for CommonJS.
    for (const name of ["require", "module", "exports", "__filename", "__dirname"]) {
      Reflect.deleteProperty(globalThis, name);
    }
    return main(setup);
  });
};
