// The {{name}} backend: ordinary routes that read and write PostgreSQL, plus one that signs tokens.
// No route publishes anything. The triggers in schema.sql do that.
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import express from "express";
import { SignJWT } from "jose";
import pg from "pg";

/** @param {string} name */
const file = (name) => fileURLToPath(new URL(name, import.meta.url));
/** @param {string} name */
const read = (name) => readFileSync(file(name), "utf8").trim();

const secret = new TextEncoder().encode(process.env.JWT_SECRET || read("jwt.secret"));
const db = new pg.Pool({ connectionString: process.env.DATABASE_URL || read("database.url") });
db.on("error", (error) => console.error(`lost a database connection: ${error.message}`));

/** @param {string} sql @param {...unknown} values */
const query = async (sql, ...values) => (await db.query(sql, values)).rows;

const app = express();
app.use(express.static(file("public")), express.json());

// DEMO SIGN-IN: this trusts any name. Replace it with your session check before you deploy.
app.use("/api", (req, res, next) => {
  res.locals.user = req.get("x-demo-user");
  if (!/^[a-z0-9-]{1,30}$/.test(res.locals.user ?? "")) return res.status(401).json({ message: "sign in first" });
  res.set("cache-control", "no-store");
  next();
});

app.get("/api/token", async (req, res) => {
  const memberships = await query("SELECT org_id FROM memberships WHERE user_id = $1", res.locals.user);
  const token = await new SignJWT({ orgs: memberships.map((row) => row.org_id) })
    .setProtectedHeader({ alg: "HS256" })
    .setSubject(res.locals.user)
    .setAudience("dunlin")
    .setIssuedAt()
    .setExpirationTime("5m")
    .sign(secret);
  res.json({ token });
});

app.post("/api/logout", async (req, res) => {
  // With a real sign-in, end its session first. All of the user's pages then need a new token to continue.
  await query("SELECT dunlin.recheck($1)", res.locals.user);
  res.json({});
});

app.get("/api/memberships", async (req, res) => {
  res.json(await query("SELECT user_id, org_id FROM memberships WHERE user_id = $1", res.locals.user));
});

app.post("/api/orgs", async (req, res) => {
  const sql = `WITH org AS (INSERT INTO orgs VALUES ($1) RETURNING id)
    INSERT INTO memberships (user_id, org_id) SELECT $2, id FROM org`;
  await query(sql, req.body?.id, res.locals.user);
  res.json({});
});

// The token protects only the channels. These routes need their own tenant check.
app.use("/api/orgs/:org", async (req, res, next) => {
  const sql = "SELECT FROM memberships WHERE org_id = $1 AND user_id = $2";
  if ((await query(sql, req.params.org, res.locals.user)).length > 0) return next();
  res.status(403).json({ message: "you are not a member of this organization" });
});

app.put("/api/orgs/:org/members/:user", async (req, res) => {
  const sql = "INSERT INTO memberships (org_id, user_id) VALUES ($1, $2) ON CONFLICT DO NOTHING";
  await query(sql, req.params.org, req.params.user);
  res.json({});
});

app.delete("/api/orgs/:org/members/:user", async (req, res) => {
  // `dunlin.remove` ends the user's subscriptions without waiting for the page to renew its login.
  const sql = `WITH removed AS (DELETE FROM memberships WHERE org_id = $1 AND user_id = $2 RETURNING *)
    SELECT dunlin.remove('org:' || org_id || '/*', user_id) FROM removed`;
  await query(sql, req.params.org, req.params.user);
  res.json({});
});

app.get("/api/orgs/:org/issues", async (req, res) => {
  const { search = "", limit = 100, offset = 0 } = req.query;
  const matching = "FROM issues WHERE org_id = $1 AND strpos(lower(title), lower($2)) > 0";
  const sql = `SELECT id, title, status, author_id,
      ARRAY(SELECT to_json(comments) FROM comments WHERE issue_id = issues.id ORDER BY id) AS comments
    ${matching} ORDER BY id DESC LIMIT least($3, 100) OFFSET $4`;

  const items = await query(sql, req.params.org, search, limit, offset);
  const [{ total }] = await query(`SELECT count(*)::integer AS total ${matching}`, req.params.org, search);
  res.json({ items, total });
});

app.post("/api/orgs/:org/issues", async (req, res) => {
  const sql = "INSERT INTO issues (org_id, title, author_id) VALUES ($1, $2, $3)";
  await query(sql, req.params.org, req.body?.title, res.locals.user);
  res.json({});
});

app.patch("/api/orgs/:org/issues/:id", async (req, res) => {
  const sql = "UPDATE issues SET status = $3 WHERE org_id = $1 AND id = $2";
  await query(sql, req.params.org, req.params.id, req.body?.status);
  res.json({});
});

app.delete("/api/orgs/:org/issues/:id", async (req, res) => {
  await query("DELETE FROM issues WHERE org_id = $1 AND id = $2", req.params.org, req.params.id);
  res.json({});
});

app.post("/api/orgs/:org/issues/:id/comments", async (req, res) => {
  const sql = "INSERT INTO comments (issue_id, body, author_id) SELECT id, $3, $4 FROM issues WHERE org_id = $1 AND id = $2";
  await query(sql, req.params.org, req.params.id, req.body?.body, res.locals.user);
  res.json({});
});

/** @type {import("express").ErrorRequestHandler} */
const rejectInvalidInput = (error, req, res, next) => {
  // PostgreSQL's error classes 22 and 23 are invalid values and violated constraints.
  if (!/^2[23]/.test(error.code)) return next(error);
  res.status(422).json({ message: error.code === "23505" ? "that name is taken" : "that value is invalid" });
};
app.use(rejectInvalidInput);

const [{ schema }] = await query("SELECT to_regnamespace('dunlin') AS schema");
if (!schema) throw new Error("the database has no schema `dunlin`: run `dunlin serve --config dunlin.toml` first");
await db.query(read("schema.sql"));

const [port, host] = [Number(process.env.PORT || 8000), process.env.HOST || "127.0.0.1"];
app.listen(port, host, (error) => {
  if (error) throw error;
  console.log(`open http://${host}:${port}/`);
});
