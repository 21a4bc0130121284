// What the page knows. All of it is in memory, so a reload forgets it.

/** @import {Failure, Responses} from './types.js' */

export const state = {
  /** @type {Partial<Responses>} The latest response to each request of the current view. */
  got: {},
  /** @type {Partial<Record<keyof Responses, Failure>>} Why a request has no response in got. */
  failures: {},
  /** When got.status arrived, by performance.now(). */
  heardAt: 0,
  /** How many polls in a row have had no response. */
  missedPolls: 0,
  /** @type {{user: string, password: string} | null} */
  credentials: null,
  /** The database whose keys are shown. */
  db: 0,
  /** How many rows of the current view's long list are shown. */
  rows: 100,
};

/** Returns the server's time in Unix ms, which may differ from this machine's. */
export const now = () => state.got.status ? state.got.status.time_ms + performance.now() - state.heardAt : Date.now();

export const isDisconnected = () => state.missedPolls > 1;

export const needsSignIn = () => Boolean(state.got.status?.password) && !state.credentials;

/** Reports whether a database other than 0 is selected or has keys. */
export const usesOtherDatabases = () => [state.db, ...state.got.status?.databases ?? []].some(db => db !== 0);
