// Runs an app in a Node process of its own, on the Unix socket in WEB_SOCKET.
import { listen } from "./apps.mjs";

await listen(String(process.env.WEB_SOCKET));
process.stdout.write("listening\n");
