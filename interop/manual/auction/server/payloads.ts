// What clients may send. The port leaves this file unchanged.
import { z } from "zod";

export const Name = z.string().regex(/^[\p{L}\p{N} ]{1,16}$/u);
export const Amount = z.int().min(0);
