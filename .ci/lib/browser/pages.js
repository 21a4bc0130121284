// Opens the admin UI, and looks at it.
import {execFileSync} from 'node:child_process';
import fs from 'node:fs';
import {check, deadline} from './checks.js';
import {root} from './servers.js';

// open opens a page of a server. expected are messages of the console that are no fault.
export async function open(browser, s, hash = '', {expected = /^$/, timezoneId = 'UTC', mocksTimers = false} = {}) {
  const context = await browser.newContext({viewport: {width: 1280, height: 800}, timezoneId});
  const page = await context.newPage();
  page.setDefaultTimeout(deadline);
  page.faults = [];
  page.on('console', m => ['error', 'warning'].includes(m.type()) && !expected.test(m.text()) && page.faults.push(m.text()));
  page.on('pageerror', e => page.faults.push(e.stack));
  page.sees = text => page.getByText(text).filter({visible: true}).first().waitFor();
  page.seesAllowed = () => page.locator('h1').getByText('Allowed', {exact: true}).waitFor();
  page.goTo = hash => page.evaluate(h => { location.hash = h; }, hash);
  page.done = async () => {
    check('the console is empty', !page.faults.length, page.faults.join('\n'));
    await context.close();
  };
  page.button = (within, name) => page.getByRole(within).getByRole('button', {name});
  page.confirm = async name => {
    for (const within of ['main', 'dialog']) await page.button(within, name).click();
  };
  page.search = async text => {
    await page.getByPlaceholder('Look up a key').fill(text);
    await page.keyboard.press('Enter');
  };
  page.rows = async selector => (await page.locator(selector).allInnerTexts()).map(row => row.replace(/\s+/g, ' ').trim());
  page.lacks = async text => check(`the page lacks ${text}`, await page.getByText(text).filter({visible: true}).count() === 0);
  if (mocksTimers) await page.clock.install();
  await page.goto(s.url + hash);
  return page;
}

// checkAccessibility runs axe-core on what the page shows now. Two runs cover both themes and both layouts.
export async function checkAccessibility(page) {
  const loaded = await page.evaluate(() => 'axe' in window);
  // The page's security policy forbids a script element, but does not apply to evaluate.
  if (!loaded) await page.evaluate(fs.readFileSync(import.meta.dirname + '/node_modules/axe-core/axe.min.js', 'utf8'));
  for (const [width, colorScheme] of [[400, 'dark'], [1280, 'light']]) {
    await page.setViewportSize({width, height: 800});
    await page.emulateMedia({colorScheme});
    const violations = await page.evaluate(async () => (await window.axe.run({resultTypes: ['violations'], preload: false})).violations);
    const found = violations.flatMap(v => v.nodes.map(node => `\n${v.id} at ${node.target}: ${node.failureSummary}`));
    check(`${page.url()} is accessible in ${width} pixels, ${colorScheme}`, found.length === 0, found.join(''));
  }
}

export async function picture(page, name) {
  if (!process.env.SCREENSHOTS) return;
  const file = `${root}/docs/pictures/${name}.png`;
  await page.mouse.move(0, 0);
  await page.evaluate(() => { document.activeElement.blur(); scrollTo(0, 0); });
  const height = await page.evaluate(() => Math.ceil(document.querySelector('#view').lastElementChild.getBoundingClientRect().bottom) + 32);
  await page.screenshot({path: file, fullPage: true, clip: {x: 0, y: 0, width: page.viewportSize().width, height}});
  execFileSync('pngquant', ['--force', '--strip', '--speed', '1', '--output', file, '64', file]);
}

export async function eachWidth(page, run) {
  for (const width of [1280, 780, 360]) {
    await page.setViewportSize({width, height: 800});
    await run(width);
  }
}

// checkFit fails if the page scrolls sideways on a desk, a tablet or a phone.
export const checkFit = page => eachWidth(page, async width => {
  const wide = await page.evaluate(() => document.documentElement.scrollWidth);
  check(`${page.url()} fits into ${width} pixels`, wide <= width, wide);
});
