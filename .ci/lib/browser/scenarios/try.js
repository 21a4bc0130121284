// The page "Try a limit".
import {check} from '../checks.js';
import {open} from '../pages.js';
import {server} from '../servers.js';
import {algorithms} from '../../../../server/internal/admin/ui/assets/simulation.js';

// arithmetic has the real server make the decisions that the page simulates, and give the same waits.
export async function arithmetic() {
  const s = await server('--durability', 'none', '--enable-debug-command');
  let seed = 5;
  const random = n => (seed = seed * 48271 % 2147483647) % n;
  let startMs = Date.UTC(2030, 0, 15);
  for (const algorithm of Object.keys(algorithms)) {
    for (const periodMs of [1e3, 6e4, 36e5]) {
      const burst = 1 + random(20);
      const rate = 1 + random(50);
      const limiter = algorithms[algorithm]({burst, rate, periodMs});
      const spec = algorithm + (algorithm.endsWith('bucket') ? `:${burst}:${rate}/${periodMs}ms` : `:${rate}:${periodMs}ms`);
      let t = periodMs / 2;
      const times = Array.from({length: 300}, () => t += random(3) && random(Math.ceil(1.5 * periodMs / rate)));
      const simulated = times.map(time => {
        const waitMs = limiter.wait(time);
        if (waitMs === 0) limiter.take(time);
        return waitMs;
      });
      startMs += 9 * 864e5; // the clock must not go back
      const replies = await s.send(times.map(time => `DEBUG CLOCK ${startMs + time}000000\r\nLIMIT ${spec} probe`).join('\r\n'));
      const real = [...replies.matchAll(/\*6\r\n:(\d)\r\n:\d+\r\n:\d+\r\n:(\d+)/g)].map(([, allowed, waitMs]) => +allowed ? 0 : +waitMs);
      check(`${spec} decides as drawn`, real.join() === simulated.join() && real.some(Boolean), `\n${real}\n${simulated}`);
    }
  }
}

// backlog simulates every request of a long flow, and each at its own time.
export async function backlog(browser) {
  const page = await open(browser, await server('--durability', 'none'), '#/try');
  const results = async () => (await page.rows('.curves b')).join('|');
  await page.getByLabel('period').selectOption('an hour');
  await page.getByLabel('Allow').fill('5000');
  await page.getByLabel(/^then/).fill('2');
  await page.sees('The flow is 7,200 an hour, which is above the limit');
  const backlogs = (await page.rows('.curves b')).map(text => text.match(/^a backlog of (\S+) after 2 h$/)?.[1]);
  // Of 14,550 requests, a bucket passes 20 + 2 × 5,000. The fixed windows pass 3,749 in half an hour, and then 2 × 5,000.
  check('each algorithm has a backlog', backlogs.every(Boolean) && backlogs[0] === '4,530' && backlogs[2] === '801', await results());
  await page.getByLabel('A burst of').fill('0');
  await page.getByLabel('Allow').fill('1000000');
  await page.getByLabel(/^then/).fill('100');
  check('a flow below the limit never waits', await results() === Array(5).fill('all without a wait').join('|'), await results());
  await page.getByLabel(/^then/).fill('500');
  await page.sees('takes a whole number from 0 to 100');
  await page.lacks('without a wait');
  await page.done();
}
