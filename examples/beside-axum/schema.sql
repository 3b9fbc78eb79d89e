-- The application's tables. Apply this file once.

CREATE TABLE logins (token text PRIMARY KEY DEFAULT gen_random_uuid(), name text NOT NULL);
CREATE TABLE notes (sender text NOT NULL, recipient text NOT NULL, text text NOT NULL);
