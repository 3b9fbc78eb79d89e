CREATE TABLE results (id uuid PRIMARY KEY, sales jsonb NOT NULL);
