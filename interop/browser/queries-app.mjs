// queries-app.mjs: the backend of queries.mjs, with a paginated join whose responses a test can delay.
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";

/** @import { Pool } from "./board-project.mjs" */

/** Added to the board's schema. */
const SETUP = `CREATE TABLE people (id text PRIMARY KEY, org_id text, name text);
  SELECT dunlin.watch_table('people', 'org:{org_id}/issues');
  INSERT INTO orgs VALUES ('acme');
  INSERT INTO people VALUES ('ann', 'acme', 'Ann');
  INSERT INTO issues (org_id, title, author_id) SELECT 'acme', 'Issue ' || n, 'ann' FROM generate_series(1, 8) n`;
const PAGE = `SELECT issues.id, title, name, ARRAY(SELECT body FROM comments WHERE issue_id = issues.id ORDER BY id) AS comments
  FROM issues JOIN people ON people.id = author_id WHERE status = $1 ORDER BY issues.id LIMIT 2 OFFSET 2 * $2`;
const HTML = '<!doctype html><main></main><script type="module" src="/page.js"></script>';

export class App {
  /** Who is signed in, in all tabs, as with a cookie. @type {string | null} */
  user = "ann";
  /** Runs between a list's query and its response. @type {() => Promise<unknown> | void} */
  delay = () => {};
  /** Whether the list's route responds with 500. */
  isFailing = false;

  #folder;
  #db;
  #server = createServer(async (request, response) => {
    const { status = 200, type = "application/json", body } = await this.#respond(new URL(request.url ?? "", "http://app.test"));
    response.writeHead(status, { "content-type": type }).end(body);
  });

  /** @param {string} folder @param {Pool} db */
  constructor(folder, db) {
    this.#folder = folder;
    this.#db = db;
  }

  /** @param {string} host */
  async start(host) {
    await this.#db.query(this.#read("schema.sql"));
    await this.#db.query(SETUP);
    await once(this.#server.listen(8000, host), "listening");
  }

  close() {
    this.#server.close();
  }

  /** What the list's route returns now. @param {string} query */
  async list(query) {
    const viewer = this.user;
    const { status, page } = Object.fromEntries(new URLSearchParams(query));
    const items = await this.#db.query(PAGE, [status, page]);
    const count = await this.#db.query("SELECT count(*)::integer FROM issues WHERE status = $1", [status]);
    return { items: items.rows, total: count.rows[0].count, viewer };
  }

  /** Holds back lists until `release` is called. `count` is their number. */
  hold() {
    const held = { count: 0, release: () => {} };
    const released = new Promise((resolve) => (held.release = () => resolve(null)));
    this.delay = () => {
      held.count += 1;
      return released;
    };
    return held;
  }

  /**
   * @param {URL} url
   * @returns {Promise<{ status?: number, type?: string, body?: string }>}
   */
  async #respond({ pathname, search }) {
    if (pathname === "/page.js") return { type: "text/javascript", body: this.#read("queries.bundle.js") };
    if (!pathname.startsWith("/api/")) return { type: "text/html", body: HTML };
    if (!this.user) return { status: 401 };
    if (pathname === "/api/token") return { body: JSON.stringify({ token: this.#token() }) };
    if (this.isFailing) return { status: 500 };

    const list = await this.list(search);
    await this.delay();
    return { body: JSON.stringify(list) };
  }

  #token() {
    const iat = Math.floor(Date.now() / 1000);
    const parts = [{ alg: "HS256" }, { sub: this.user, aud: "dunlin", orgs: ["acme"], iat, exp: iat + 3600 }];
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${signed}.${createHmac("sha256", this.#read("jwt.secret").trim()).update(signed).digest("base64url")}`;
  }

  /** @param {string} name */
  #read(name) {
    return readFileSync(join(this.#folder, name), "utf8");
  }
}
