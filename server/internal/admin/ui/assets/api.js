// Calls the server's JSON API.

/** @import {Failure, Responses} from './types.js' */
import {state} from './state.js';

const timeoutMs = 4000;

/**
 * @template {keyof Responses} [Name=keyof Responses]
 * @typedef {object} Call
 * @property {Name} name the path under api/
 * @property {{count?: number, top?: number, sort?: string, open?: string}} [query] must have nothing that an operator has typed
 * @property {object} [body] makes the call a POST
 */

/**
 * Returns Basic credentials. A Bearer token would lose the spaces at the end of a password, as any header value does.
 * @param {{user: string, password: string}} credentials
 */
function encodeCredentials({user, password}) {
  return 'Basic ' + btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)));
}

/**
 * Never throws. Without a response from stint itself, the outcome of the call is unknown.
 * @template {keyof Responses} Name
 * @param {Call<Name>} call
 * @returns {Promise<{data: Responses[Name], failure?: undefined} | {data?: undefined, failure: Failure}>}
 */
export async function send({name, query, body}, credentials = state.credentials) {
  const parameters = new URLSearchParams(Object.entries(query ?? {}).map(([field, value]) => [field, String(value)]));
  if (state.db) parameters.set('db', String(state.db));
  const signal = AbortSignal.timeout(timeoutMs);
  let error = 'The connection to the server has failed.';
  try {
    const response = await fetch(`api/${name}${parameters.size ? '?' : ''}${parameters}`, {
      method: body ? 'POST' : 'GET',
      body: body && JSON.stringify(body),
      headers: {'Content-Type': 'application/json', ...(credentials && {Authorization: encodeCredentials(credentials)})},
      signal,
    });
    error = `The response has status ${response.status}, and is not from stint.`;
    const json = await response.json();
    if (response.ok) return {data: json};
    const isFromStint = typeof json.error === 'string' && (response.status < 500 || response.status === 503);
    if (isFromStint) return {failure: {...json, status: response.status}};
  } catch {
    if (signal.aborted) error = `The server did not respond within ${timeoutMs / 1e3} seconds.`;
  }
  return {failure: {error, status: 0, outcome: 'unknown'}};
}
