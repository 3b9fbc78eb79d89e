// logins.mjs: what a login adds to the cost of a connection.
import { generateKeyPairSync, randomUUID, sign, verify } from "node:crypto";
import { get } from "../../interop/processes/launcher.mjs";
import { ENGINES, FLAT, against, roomsFile, times } from "./lab.mjs";

/** @import { Options } from "../../clients/web/dunlin.js" */
/** @import { Lab, Row, Side, Site } from "./lab.mjs" */

/** Tokens differ, so that no cache could help. */
const TOKENS = 200;

/** The CPU time of a connection with these options, less that of one without a login. @param {Lab} lab @param {Site} site @param {() => Options} options @returns {Promise<Side>} */
async function added(lab, site, options) {
  const anonymous = await lab.shared("anonymous", (site) => site.serve({}));
  const [withLogin, without] = [site, anonymous].map((server) => lab.cpu(server, async () => (await server.connect(options())).close()));
  return async () => (await withLogin()) - (await without());
}

/** @param {"RS256" | "ES256"} algorithm @returns {Row} */
function token(algorithm) {
  /** @param {object} value */
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");

  return {
    name: `login/${algorithm.toLowerCase()}`,
    sizes: [10, 1000],
    counts: "bytes of claims",
    goals: [against("OpenSSL")],
    async prepare(lab, size) {
      const { publicKey, privateKey } = algorithm === "RS256"
        ? generateKeyPairSync("rsa", { modulusLength: 2048 })
        : generateKeyPairSync("ec", { namedCurve: "P-256" });
      const site = lab.site(algorithm);
      site.write("login.pem", publicKey.export({ type: "spki", format: "pem" }));
      await site.serve({ "clients.jwt.keys": "login.pem" });

      const dsaEncoding = /** @type {const} */ ("ieee-p1363");
      const tokens = await times(TOKENS, async () => {
        const claims = { sub: randomUUID(), exp: Math.floor(Date.now() / 1000) + 900, note: "x".repeat(size) };
        const signed = Buffer.from(`${encode({ alg: algorithm, typ: "JWT" })}.${encode(claims)}`);
        const signature = sign("sha256", signed, { key: privateKey, dsaEncoding });
        return { signed, signature, token: `${signed}.${signature.toString("base64url")}` };
      });

      let count = 0;
      return {
        ours: await added(lab, site, () => ({ user: { token: tokens[count++ % TOKENS].token } })),
        OpenSSL: lab.ownCpu(() => verify("sha256", tokens[0].signed, { key: publicKey, dsaEncoding }, tokens[0].signature)),
      };
    },
  };
}

/** The options of a client with a new user's cookie. @param {Site} site @returns {Options} */
function withCookie(site) {
  const headers = { cookie: `user=${randomUUID()}`, origin: `http://${site.address(0, "clients")}` };
  class SignedIn extends WebSocket {
    /** @param {string} url */
    constructor(url) {
      // Only Node's WebSocket takes headers.
      super(url, /** @type {any} */ ({ headers }));
    }
  }
  return { WebSocket: SignedIn };
}

/** @type {Row[]} */
export const LOGINS = [
  token("RS256"),
  token("ES256"),
  {
    name: "login/mounted",
    sizes: [10, 1000],
    counts: "users",
    goals: [against("a route"), FLAT],
    async prepare(lab, size) {
      const site = await lab.site("mounted").serve({ ...ENGINES.node, "scripts.main": roomsFile("app.ts") });
      const route = () => get(`http://${site.address(0, "clients")}/me`, { cookie: "user=ann" });
      await lab.warmUp(route);
      await times(size, () => site.connect(withCookie(site)));
      return { "ours": await added(lab, site, () => withCookie(site)), "a route": lab.cpu(site, route) };
    },
  },
];
