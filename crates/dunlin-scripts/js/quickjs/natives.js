// The functions that Rust gives a QuickJS runtime. Read next: src/quickjs/bindings.rs.

/**
 * Rust adds these before any other module runs.
 * @type {{
 *   env: Record<string, string>,
 *   command(json: string, body: string): string,
 *   code(module: string): string,
 *   log(level: string, text: string): void,
 *   time(): number,
 *   members(): number[],
 *   isConnected(slot: number): boolean,
 * }}
 */
export const embedder = Object.create(null);
