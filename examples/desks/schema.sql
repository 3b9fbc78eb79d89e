-- The game's tables. Apply this file once.

CREATE TABLE results (game text PRIMARY KEY, winner text NOT NULL);
CREATE INDEX ON results (winner);

-- A node adds a row when it stops.
CREATE TABLE logins (stopped_at timestamptz NOT NULL DEFAULT now(), count bigint NOT NULL);
