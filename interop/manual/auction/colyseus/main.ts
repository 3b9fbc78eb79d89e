// The server before the port. dunlin.toml replaces this file.
import { Server } from "@colyseus/core";
import { WebSocketTransport } from "@colyseus/ws-transport";
import { Auction } from "./room";

const server = new Server({ transport: new WebSocketTransport() });
server.define("auction", Auction);
server.listen(2567, process.env.HOST);
