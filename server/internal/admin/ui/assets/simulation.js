// Simulates the algorithms with the same arithmetic as the server's. All times are whole milliseconds.

/**
 * @typedef {object} Limiter
 * @property {(t: number) => number} wait returns the wait that a request at time t is given, or 0 if it passes
 * @property {(t: number) => number} take counts a request for which wait(t) was 0, and returns when it may proceed
 */

/** @typedef {{burst: number, rate: number, periodMs: number}} Settings rate is in requests per period */

/** @type {(settings: Settings) => Limiter} */
function tokenBucket({burst, rate, periodMs}) {
  let used = 0; // in 1/periodMs of a token
  let usedAt = 0;
  /** @param {number} t */
  const usedBy = t => Math.max(0, used - (t - usedAt) * rate);
  return {
    wait: t => Math.max(0, Math.ceil((usedBy(t) - (burst - 1) * periodMs) / rate)),
    take(t) {
      used = usedBy(t) + periodMs;
      usedAt = t;
      return t;
    },
  };
}

/** @type {(settings: Settings) => Limiter} */
function leakyBucket(settings) {
  const queue = tokenBucket(settings);
  let freeAt = 0;
  return {
    wait: queue.wait,
    take(t) {
      const release = Math.max(queue.take(t), freeAt);
      freeAt = release + settings.periodMs / settings.rate;
      return release;
    },
  };
}

/** @type {(settings: Settings) => Limiter} */
function fixedWindow({rate, periodMs}) {
  let count = 0;
  let endsAt = 0;
  return {
    wait: t => t < endsAt && count >= rate ? endsAt - t : 0,
    take(t) {
      count = t < endsAt ? count + 1 : 1;
      endsAt = t - t % periodMs + periodMs;
      return t;
    },
  };
}

/** @type {(settings: Settings) => Limiter} */
function slidingWindow({rate, periodMs}) {
  let window = 0;
  let previous = 0;
  let count = 0;
  /** @param {number} t */
  function advance(t) {
    const next = Math.floor(t / periodMs);
    if (next === window) return;
    previous = next === window + 1 ? count : 0;
    count = 0;
    window = next;
  }
  /** @type {(old: number, current: number) => number} how far into a window the old count leaves room for a request */
  const opensAt = (old, current) => old ? periodMs - Math.floor((rate - current - 1) * periodMs / old) : 0;
  return {
    wait(t) {
      advance(t);
      const passesAt = count < rate ? opensAt(previous, count) : periodMs + opensAt(count, 0);
      return Math.max(0, passesAt - t % periodMs);
    },
    take(t) {
      advance(t);
      count++;
      return t;
    },
  };
}

/** @type {(settings: Settings) => Limiter} */
function slidingLog({rate, periodMs}) {
  const expiries = new Float64Array(rate); // a ring of the last requests
  let oldest = 0;
  return {
    wait: t => Math.max(0, expiries[oldest] - t),
    take(t) {
      expiries[oldest] = t + periodMs;
      oldest = (oldest + 1) % rate;
      return t;
    },
  };
}

/** @type {Record<string, (settings: Settings) => Limiter>} */
export const algorithms = {
  'token-bucket': tokenBucket,
  'leaky-bucket': leakyBucket,
  'fixed-window': fixedWindow,
  'sliding-window': slidingWindow,
  'sliding-log': slidingLog,
};

/**
 * @typedef {object} Result
 * @property {number} endMs the simulated time
 * @property {number[]} sent the total of requests at each of the evenly spaced points, from 0 to endMs
 * @property {number[]} passed likewise
 * @property {number} longestWaitMs of the requests that have passed
 */

const steps = 400;

/**
 * Sends a burst in the middle of a window, and then a steady flow for two periods. Requests pass in order, and a denied
 * one is retried as soon as its wait is over. The work is proportional to the requests that pass.
 * @param {string} algorithm
 * @param {Settings} settings
 * @param {{first: number, perSecond: number}} traffic
 * @returns {Result}
 */
export function simulate(algorithm, settings, {first, perSecond}) {
  const limiter = algorithms[algorithm](settings);
  const startMs = settings.periodMs / 2;
  const endMs = 2 * settings.periodMs;
  const sent = Array.from({length: steps + 1}, (_, step) => first + Math.floor(perSecond * endMs * step / steps / 1e3));
  const passed = sent.map(() => 0);
  let longestWaitMs = 0;
  for (let i = 0, t = 0; i < sent[steps]; i++) {
    const sentMs = i < first ? 0 : Math.ceil((i - first + 1) * 1e3 / perSecond);
    t = Math.max(t, sentMs);
    t += limiter.wait(startMs + t);
    const passedMs = limiter.take(startMs + t) - startMs;
    if (passedMs > endMs) break;
    passed[Math.ceil(steps * passedMs / endMs)]++;
    longestWaitMs = Math.max(longestWaitMs, passedMs - sentMs);
  }
  for (let step = 1; step <= steps; step++) passed[step] += passed[step - 1];
  return {endMs, sent, passed, longestWaitMs};
}
