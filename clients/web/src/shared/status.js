// Reads the HTTP status from the errors of the application's HTTP, RPC and GraphQL clients.
//
// Several generated files contain a copy of this module, so that dunlin.js doesn't have to export it.

/** A GraphQL server usually responds with 200, and reports these in `extensions.code`. */
const GRAPHQL_STATUSES = new Map([
  ["UNAUTHENTICATED", 401],
  ["UNAUTHORIZED", 401],
  ["FORBIDDEN", 403],
  ["NOT_FOUND", 404],
]);
/** How many wrapping errors are searched. A `cause` can also form a cycle. */
const CAUSES_MAX = 4;

/**
 * Returns a status from 400 to 599, or `null` if the error has none.
 * @param {any} error
 * @returns {number | null}
 */
export function httpStatusOf(error, causesLeft = CAUSES_MAX) {
  if (!error) return null;

  const candidates = [
    // A `Response`, oRPC and ofetch.
    error.status,
    // axios, ky, graphql-request and urql.
    error.response?.status,
    // Hono and Apollo 4, and then Apollo 3.
    error.statusCode,
    error.networkError?.statusCode,
    // tRPC has the call's own status, unless a proxy or a middleware has responded.
    error.data?.httpStatus,
    error.meta?.response?.status,
    graphqlStatusOf(error.graphQLErrors ?? error.errors ?? error.response?.errors),
  ];
  return candidates.find(isErrorStatus) ?? (causesLeft > 0 ? httpStatusOf(error.cause, causesLeft - 1) : null);
}

/** Whether this status means that the credentials are invalid or insufficient. @param {unknown} status */
export function isDenial(status) {
  return status === 401 || status === 403;
}

/** A denial of any field counts. Any other status must apply to all errors. @param {unknown} errors */
function graphqlStatusOf(errors) {
  if (!Array.isArray(errors)) return null;

  const statuses = errors.map((error) => {
    const { code, http, status } = error?.extensions ?? {};
    return [http?.status, status, GRAPHQL_STATUSES.get(code)].find(isErrorStatus);
  });
  return statuses.find(isDenial) ?? (statuses.every((status) => status === statuses[0]) ? statuses[0] : null);
}

/** @param {any} status */
function isErrorStatus(status) {
  return Number.isInteger(status) && status >= 400 && status < 600;
}
