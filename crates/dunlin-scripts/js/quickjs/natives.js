// The functions that Rust gives a QuickJS runtime. Read next: src/quickjs/bindings.rs.

/**
 * Rust adds these before any other module runs.
 * @type {{
 *   env: Record<string, string>,
 *   command(json: string, body: string): string,
 *   code(module: string): string,
 *   log(level: string, text: string): void,
 *   time(): number,
 *   changedMembers(): number[] | undefined,
 *   isConnected(slot: number): boolean,
 *   writePayload(value: unknown): string | undefined,
 *   writeState(state: object, unfold: Function): string | undefined,
 * }}
 */
export const embedder = Object.create(null);
