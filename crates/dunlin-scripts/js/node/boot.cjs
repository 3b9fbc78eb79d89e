// The first code in a Node process that runs rooms. It serves dunlin's other modules from memory, so that they
// always match the binary. Even an old Node must be able to parse this file. Read next: startup.js and main.js.
//
// Invariant: it declares nothing at its top level, which is the global scope.

/**
 * What src/node/command.rs passes to the process.
 * @typedef {object} Setup
 * @property {string} entry
 * @property {boolean} isDev
 * @property {Record<string, string>} env
 * @property {number | null} memory The bytes that the node's settings allow.
 * @property {string[]} flags Those that dunlin has added to `scripts.node`.
 * @property {number} group The ID of the process's group.
 * @property {Record<string, string>} modules Each module's code, by its path in the crate.
 * @property {{ jobs: number, frames: number, lifeline: number }} sockets
 */

/** @param {Setup} setup */
exports.boot = function (setup) {
  const fs = require("fs");

  /** @param {number} fd */
  function isSocket(fd) {
    try {
      // Without `bigint`, the result stays in a buffer that makes the next `realpathSync` ignore links.
      return fs.fstatSync(fd, { bigint: true }).isSocket();
    } catch {
      return false;
    }
  }

  if (!Object.values(setup.sockets).every(isSocket)) {
    const problem = "`scripts.node` has started Node through a launcher that closes dunlin's sockets, as tsx, npx and `--watch` do";
    fs.writeSync(2, `${problem}. Start Node itself: ["node", "--import", "tsx"]\n`);
    process.exit(1);
  }

  if (parseInt(process.versions.node) < 26) {
    fs.writeSync(setup.sockets.lifeline, `${JSON.stringify({ TooOld: process.version })}\n`);
    return;
  }

  const root = "dunlin:/";
  const hooks = require("module").registerHooks({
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

  Promise.all([import(`${root}js/node/startup.js`), import(`${root}js/node/main.js`)]).then(([{ prepare }, { main }]) => {
    hooks.deregister();
    return prepare(setup).then(() => main(setup));
  });
};
