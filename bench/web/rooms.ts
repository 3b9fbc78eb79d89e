// A room that announces its ticks, beside an app. With WEB_SOCKET, the app listens there instead of being mounted, so
// only its own work can delay the ticks.
import { Room } from "dunlin";

import { listen, selected } from "./apps.mjs";

export class Clock extends Room {
  static options = { tickRate: 20 };

  onTick() {
    this.broadcast("tick");
  }
}

const socket = process.env.WEB_SOCKET;
if (socket) await listen(socket);

export const app = socket ? undefined : selected;
