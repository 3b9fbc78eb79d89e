// Stores finished auctions in PostgreSQL. Both versions of the game use it.
import pg from "pg";

const pool = new pg.Pool({
  connectionString: process.env.DATABASE_URL,
  connectionTimeoutMillis: 3000,
  query_timeout: 3000,
});
pool.on("error", (error) => console.warn("lost an idle database connection", error.message));

export async function saveResult(id: string, sales: readonly object[]) {
  const insert = "INSERT INTO results (id, sales) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET sales = $2";
  await pool.query(insert, [id, JSON.stringify(sales)]);
}
