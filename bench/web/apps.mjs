// The apps that are measured. Their routes do little, so that a proxy's cost shows. The variable WEB_APP selects one.
import { createServer } from "node:http";

import { getRequestListener } from "@hono/node-server";
import express from "express";
import { Hono } from "hono";

const FILE = Buffer.alloc(256 << 10, "x");

/** @param {string} id */
const gameOf = (id) => ({ id, players: ["ann", "bob"], moves: 42, isOver: false });

const expressApp = express()
  .get("/games/:id", (request, response) => void response.json(gameOf(request.params.id)))
  .post("/games/:id", express.json(), (request, response) => void response.json({ ...gameOf(request.params.id), ...request.body }))
  .get("/file", (_, response) => void response.end(FILE));

const honoApp = new Hono().get("/games/:id", (context) => context.json(gameOf(context.req.param("id"))));

export const selected = process.env.WEB_APP === "hono" ? honoApp : expressApp;

/** Serves the app to nginx, without dunlin's help. @param {string} path Of a Unix socket. */
export function listen(path) {
  const listener = process.env.WEB_APP === "hono" ? getRequestListener(honoApp.fetch) : expressApp;
  const server = createServer({ keepAliveTimeout: 0 }, listener);
  return new Promise((resolve) => server.listen(path, () => resolve(undefined)));
}
