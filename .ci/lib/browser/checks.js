// Assertions.
import {setTimeout} from 'node:timers/promises';

export const deadline = 20e3; // ms, for anything that is waited for

export function check(what, ok, found = '') {
  if (!ok) throw new Error(`${what}: ${found}`);
}

export async function until(what, condition) {
  for (const end = Date.now() + deadline; Date.now() < end; await setTimeout(20)) {
    if (await condition().catch(() => false)) return;
  }
  throw new Error(`${what} has not happened within ${deadline / 1e3} s`);
}
