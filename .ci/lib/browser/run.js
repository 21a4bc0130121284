// Runs the scenarios that the arguments name, or all. A scenario is an exported function of a file in scenarios.
import fs from 'node:fs';
import {chromium} from 'playwright-core';
import {check} from './checks.js';
import {cleanUp, stopServers} from './servers.js';

const files = fs.readdirSync(import.meta.dirname + '/scenarios');
const scenarios = Object.assign({}, ...await Promise.all(files.map(file => import('./scenarios/' + file))));
const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(scenarios);
const secondsSince = ms => ((Date.now() - ms) / 1e3).toFixed(1);
const begun = Date.now();

process.on('exit', cleanUp);
const browser = await chromium.launch({executablePath: process.env.CHROMIUM || '/usr/bin/chromium', args: ['--no-sandbox']});
for (const name of names) {
  const from = Date.now();
  try {
    check('the scenario exists', scenarios[name], name);
    await scenarios[name](browser);
    console.log(`--- PASS: Browser/${name} (${secondsSince(from)}s)`);
  } catch (error) {
    console.log(`--- FAIL: Browser/${name} (${secondsSince(from)}s)\n${error.stack}`);
    process.exitCode = 1;
  }
  await Promise.all(browser.contexts().map(context => context.close()));
  stopServers();
}
await browser.close();
console.log(`The admin UI ${process.exitCode ? 'has failed' : 'works'}: ${secondsSince(begun)} s.`);
