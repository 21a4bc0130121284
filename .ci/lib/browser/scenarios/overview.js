// The overview, and the lists of the page Keys.
import {execFileSync} from 'node:child_process';
import {check, until} from '../checks.js';
import {checkAccessibility, open} from '../pages.js';
import {root, stopped, threeNodes} from '../servers.js';

// spent says in the overview for how long a spent quota denies, even if a shorter ban applies too, and ranks its policy.
export async function spent(browser) {
  const s = await stopped(Date.UTC(2030, 0, 2, 12));
  await s.send('POLICY SET plan calendar-window 1 month BAN 3 1m 1h' + '\r\nLIMIT plan acme'.repeat(3) + '\r\nLIMIT plan banned'.repeat(9));
  const page = await open(browser, s);
  for (const key of ['plan:acme', 'plan:banned']) await page.locator('.top li', {hasText: key}).getByText('denied for 29 days').waitFor();
  await s.send('POLICY SET idle 1 1/h');
  await page.sees('All 2');
  const ranked = await page.locator('.policies a.key').allInnerTexts();
  check('only policies with denials are ranked', ranked.join() === 'plan', ranked.join());
  await page.done();
}

// burst shows the exact count of a key that was denied too briefly for the sample.
export async function burst(browser) {
  const s = await stopped(Date.UTC(2030, 0, 2, 12));
  await s.send('POLICY SET api 1 1/h' + '\r\nLIMIT api worst 2'.repeat(920));
  const page = await open(browser, s);
  await page.locator('.top li', {hasText: 'api:worst'}).getByText('920 since 12:00 UTC').waitFor();
  await page.goTo('#/keys');
  await page.sees('an estimate');
  const busiest = page.locator('section', {hasText: 'Busiest'});
  await busiest.getByText(/No key stands out|a minute/).waitFor();
  const [, estimate = '', error = ''] = (await busiest.innerText()).replaceAll(',', '').match(/(\d+) ± (\d+)/) ?? [];
  check('no row is mostly error', +estimate >= 2 * +error, `${estimate} ± ${error}`);
  await checkAccessibility(page);
  await page.done();
}

// counts shows the denials of a quiet server exactly, as stint top does, for as long as the charts have them.
export async function counts(browser) {
  const noon = Date.UTC(2030, 0, 2, 12);
  const s = await stopped(noon);
  const deny = (key, times) => s.send(`LIMIT api ${key} 2\r\n`.repeat(times));
  await s.send('POLICY SET api 1 1/h');
  for (const [key, times] of [['a', 25], ['b', 5], ['c', 4]]) await deny(key, times);
  await s.send(`DEBUG CLOCK ${noon + 10 * 60e3}000000`);
  const page = await open(browser, s);
  await page.sees('api:c');
  const shown = (await page.rows('.top li')).map(row => row.split(' since')[0]).join();
  const top = execFileSync(root + '/bin/stint', ['top', '--addr', `127.0.0.1:${s.port}`], {encoding: 'utf8'});
  const printed = [...top.matchAll(/(api:\w) +(\d+) in total/g)].map(([, key, count]) => `${key} ${count}`).join();
  check('the page and stint top have the exact counts', shown === 'api:a 25,api:b 5,api:c 4' && printed === shown, `${shown}\n${top}`);
  for (let i = 0; i < 30; i++) await deny('other' + i, 1);
  await page.getByRole('link', {name: 'At least 14 more keys'}).click();
  await page.sees('Only the first 20 keys are listed');
  await page.done();
}

// databases names the database whose denials the overview lists, beside charts that count all.
export async function databases(browser) {
  const s = await stopped(Date.UTC(2030, 0, 2, 12));
  await s.send('POLICY SET api 2 1/h' + '\r\nLIMIT api alice'.repeat(3));
  const page = await open(browser, s, '#/keys');
  await page.sees('api:alice');
  await page.getByLabel('Database').selectOption('3');
  await page.sees('No key of database 3');
  await page.getByRole('link', {name: 'Overview', exact: true}).click();
  for (const text of ['database 3, counted since 12:00 UTC', 'Database 0 has other keys']) await page.sees(text);
  await checkAccessibility(page);
  await page.goTo('#/key/api:alice');
  await page.sees('It has no usage in database 3');
  await page.getByLabel('Database').selectOption('0');
  await page.sees('Denied for another');
  await page.done();
}

// overrides lists a block before 120 billing days, with its note, and then all of them.
export async function overrides(browser) {
  const s = await stopped(Date.UTC(2030, 0, 2, 12));
  const days = Array.from({length: 120}, (_, i) => `OVERRIDE SET quota customer-${i} DAY 15`);
  await s.send(['POLICY SET quota calendar-window 1000 month', ...days, 'OVERRIDE SET quota zeta BLOCK FOR 1h NOTE chargeback'].join('\r\n'));
  const page = await open(browser, s, '#/keys');
  await page.sees('100 of 121 are shown');
  const [first] = await page.rows('.overrides li');
  check('the block is first', first === 'quota:zeta blocked until 13:00:00 UTC – chargeback', first);
  await page.button('main', 'Show all').click();
  await page.locator('.overrides li').nth(120).waitFor();
  await page.lacks('are shown');
  await page.search('customer-');
  await page.sees('some are missing');
  await page.done();
}

// heldList keeps a list still under the pointer, but only for a moment.
export async function heldList(browser) {
  const s = await stopped(Date.UTC(2030, 0, 2, 12));
  await s.send('POLICY SET api 1 1/h\r\nLIMIT api alice 2');
  const page = await open(browser, s, '', {mocksTimers: true});
  await page.getByRole('link', {name: 'api:alice'}).hover();
  await s.send('LIMIT api alice 2');
  await page.clock.fastForward(5000);
  await page.sees('2 since 12:00');
  await page.done();
}

// cluster loses a node, which forgets its denials, and later the one that the page comes from.
export async function cluster(browser) {
  const nodes = await threeNodes();
  const page = await open(browser, nodes[0], '', {expected: /ERR_|503/});
  await page.sees('3 of 3 nodes respond');
  // A node's decisions count from its first sample on, and the status that first shows it may not have had one in time.
  await page.waitForResponse(/api\/status/);
  const replies = await nodes[1].send('POLICY SET api 1 1/h\r\nLIMIT api alice\r\nLIMIT api alice');
  check('the new cluster decides', !/^-/m.test(replies), replies);
  await page.sees('50 % of 2');
  await until('the reason why a node without clients has no time to decide', async () => {
    await nodes[1].send('LIMIT api alice'); // the tile shows only the last seconds
    return page.locator('.tile', {hasText: 'Time to decide'}).getByText('no checks sent here').isVisible();
  });
  await page.lacks('because a node has restarted');
  nodes[2].process.kill('SIGKILL');
  await page.sees('Node n3 does not respond');
  await page.sees('2 of 3 nodes respond');
  await checkAccessibility(page);
  await nodes[2].start();
  await page.sees('may be missing, because a node has restarted');
  nodes[0].process.kill('SIGKILL');
  await page.sees('This page has lost its connection to the server');
  await checkAccessibility(page);
  await page.done();
}
