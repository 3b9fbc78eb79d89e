// The payloads of the room `Chat`, which dunlin's and Colyseus' rooms validate with zod.
import { z } from "zod";

/**
 * @typedef {z.infer<typeof Line>} Line
 * @typedef {object} Member
 * @property {number} joinMs The time from the request to join until its response.
 * @property {(line: Line) => void} say Sends a line to the room's other members.
 * @typedef {(url: string, key: string, hear: (line: Line) => void) => Promise<Member>} JoinChat
 */

export const Joining = z.object({ name: z.string().min(1).max(20) });
export const Line = z.object({ number: z.int(), text: z.string().max(200) });
