// A mounted app that reads its user from a cookie.
import { login, Room } from "dunlin";

import express from "../../web/node_modules/express/index.js";

const userOf = (request: any) => request.headers.cookie?.replace("user=", "");

export class Hall extends Room {}

export const app = express();
app.use(login(userOf));
app.get("/me", (request: any, response: any) => response.json({ userId: userOf(request) }));
