// deployment.mjs: describes a `dunlin new` project: three nodes behind a balancer, or its single node.
//
// The nodes read the project's own settings. Only the addresses and the voters' folders are overridden, and the three
// nodes have no store unless a scenario starts their database.
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { accepts, balancerCommand } from "./balancer.mjs";
import { Launcher, PORTS, get } from "./launcher.mjs";
import { runProjectDatabase } from "./postgres.mjs";

/** @import { Balancer } from "./balancer.mjs" */
/** @import { Id, Node } from "./launcher.mjs" */

/** The cluster's nodes. The single node is number 0. */
export const NODES = [1, 2, 3];

export class Deployment extends Launcher {
  /** The file of the Express or FastAPI application that handles calls and serves the page, if there is one. */
  #application = ["app.js", "main.py"].find((file) => existsSync(join(this.folder, file)));
  /** @type {Balancer | undefined} */
  #balancer;
  #databaseUrl = "";
  pageUrl = `http://${this.host}:${this.#application ? 8000 : PORTS.clients}/`;
  /** Further settings of a node. @type {(id: Id) => Record<string, string>} */
  settingsOf = () => ({});

  /** @type {(id: Id) => Node} */
  describe = (id) => {
    const settings = { ...this.settingsOf(id) };
    if (this.#application) {
      settings["clients.origins"] = new URL(this.pageUrl).origin;
      settings["http_services.Chat.url"] = `${this.pageUrl}chat`;
      settings["channels.chat.url"] = `${this.pageUrl}subscribe`;
      settings["api.listen"] = this.address(id, "api");
    }
    if (id === 0) return { config: "dunlin.toml", listeners: ["clients", "admin"], settings };
    settings["cluster.voter.dir"] = join(this.data, "data", `node-${id}`);
    if (existsSync(join(this.folder, "cluster/postgres.sh"))) settings["store.postgres_url"] ??= this.#databaseUrl;
    for (const voter of NODES) settings[`cluster.voters.${voter}`] = `http://${this.address(voter, "cluster")}`;
    return { config: `cluster/node-${id}.toml`, listeners: ["clients", "admin", "cluster"], settings };
  };

  /** Starts the three nodes' database, if the project has one. */
  async startDatabase() {
    const script = join(this.folder, "cluster/postgres.sh");
    if (!existsSync(script)) return;

    const settings = readFileSync(join(this.folder, "cluster/node-1.toml"), "utf8");
    const [, url] = settings.match(/^postgres_url = "(.*)"$/m) ?? assert.fail("the nodes have no database");
    this.#databaseUrl = url.replace("127.0.0.1", this.host);
    await runProjectDatabase(this, script, this.#databaseUrl);
  }

  /** Starts the three nodes and their balancer. @param {Balancer} [balancer] */
  async startCluster(balancer) {
    await Promise.all([this.startApplication(this.address(1, "api")), this.start(...NODES)]);
    await this.useBalancer(balancer);
  }

  /** Kills the current balancer, if any, and starts another. @param {(text: string) => string} edit changes its file */
  async useBalancer(balancer = this.#balancer ?? "haproxy", edit = (text) => text) {
    if (this.#balancer) await this.end("balancer", "SIGKILL");
    this.#balancer = balancer;
    await this.run("balancer", balancerCommand(this, balancer, edit), () => accepts(this.host, PORTS.clients));
  }

  /** Starts the web application, if the project has one. It pushes through the server API at `api`. */
  async startApplication(api = this.address(0, "api")) {
    if (!this.#application) return;
    const { host } = this;
    const command = this.#application === "app.js" ? [process.execPath, "app.js"] : ["uvicorn", "main:app", "--host", host];
    const env = { ...process.env, HOST: host, DUNLIN_API: `http://${api}` };
    await this.run("application", command, () => get(`http://${host}:8000/`), { env });
  }
}
