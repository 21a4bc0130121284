// The overview: health, traffic, and who is denied.

/** @import {View} from './loop.js' */
/** @import {ClusterNode, History, Series, Shard, Status} from './types.js' */
/** @import {Note} from './widgets.js' */
import {h} from './dom.js';
import {formatCount, formatMemory, formatMinute, formatNumber, formatSpan, formatTime, noun, sum} from './format.js';
import {policyTable} from './policies.js';
import {deniedList, describeDenialScope} from './rankings.js';
import {describeRuleScope, ruleTable} from './rules.js';
import {isDisconnected, needsSignIn, state, usesOtherDatabases} from './state.js';
import {describeCursor, formatRate, tiles} from './tiles.js';
import {databasePicker, icon, problem} from './widgets.js';

/** @type {View} */
export const overview = {
  polls: () => [{name: 'top'}, {name: 'revision'}, {name: 'policies', query: {count: 4}}, {name: 'rules', query: {top: 4}}],
  render(status) {
    const offersDatabases = !needsSignIn() && usesOtherDatabases();
    return [
      summary(status),
      notes(status),
      tiles(status),
      h('div.columns',
        h('section',
          h('div.title', h('h2', 'Who is denied', h('small', describeDenialScope())), offersDatabases ? databasePicker() : h('a', {href: '#/keys'}, 'All keys')),
          deniedList(status, 6)),
        h('section', status.shards && [h('h2', 'Shards'), h('ul.nodes.shards', status.shards.map(shardRow))], nodes(status))),
      denyingRules(status),
      denyingPolicies(status),
    ];
  },
};

/** @param {Status} status */
function summary(status) {
  const worst = status.problems.find(p => p.severity !== 'note');
  let verdict = isDisconnected() ? 'All was well at ' + formatTime(status.time_ms) : 'All is well';
  if (worst) verdict = 'Needs attention';
  if (!status.deciding) verdict = 'No decisions are being made';
  return h('section.head',
    h('h1', icon(worst?.severity ?? 'ok'), h('span', verdict)),
    h('p', describeShards(status), describeNodes(status), `Version ${status.version}, up ${formatSpan(status.uptime_s * 1e3)}.`, describeCursor(status)),
    describeRevision(status));
}

/** @param {Status} status */
function describeShards({shards}) {
  if (!shards) return null;
  const up = shards.filter(shard => shard.state !== 'down').length;
  return `${up} of ${formatCount(shards.length, 'shard')} ${noun(up, 'is', 'are')} up. In this node’s shard, `;
}

/** @param {Status} status */
function describeNodes({nodes}) {
  if (!nodes.length) return 'A single node. ';
  const alive = nodes.filter(node => node.alive || node.wait).length;
  const leader = nodes.find(node => node.role === 'leader');
  return `${alive} of ${formatCount(nodes.length, 'node')} ${noun(alive, 'responds', 'respond')}, ${leader ? leader.name + ' leads' : 'there is no leader'}. `;
}

/** @param {Status} status */
function describeRevision({revision}) {
  if (!revision) return null;
  const details = state.got.revision;
  const author = revision.author || (details?.number === revision.number && details.author);
  const tool = {apply: ' with stint apply', rollback: ' with stint config rollback'}[revision.source];
  return h('p.revision', `Revision ${revision.number} of the configuration, made ${formatMinute(revision.time_ms)}`, author && [' by ', h('bdi', author)], tool, '.');
}

/** @param {Status} status */
function notes(status) {
  /** @type {Note[]} */
  const all = [...status.problems, ...(status.notes ?? []).map(note => ({...note, icon: /** @type {const} */ ('info')})), ...findDenialSpike(status.history)];
  const fullTexts = state.got.revision?.texts ?? {};
  return all.length > 0 && h('ul.problems', all.map(note => problem({...note, text: fullTexts[note.title] ?? note.text})));
}

/**
 * Returns a note if the denial rate has risen sharply.
 * @param {History} history
 * @returns {Note[]}
 */
function findDenialSpike(history) {
  /** @param {Series} series */
  const mean = series => sum(series.map(rate => rate ?? 0)) / series.filter(rate => rate != null).length;
  const recentPoints = 5 * 60 / history.step_s;
  const before = mean(history.refused_per_s.slice(0, -recentPoints)); // NaN without data
  const recent = mean(history.refused_per_s.slice(-recentPoints));
  const hasRisen = recent >= 1 && recent >= 3 * before;
  if (!hasRisen) return [];
  const culprit = state.got.top?.denied.find(rate => !rate.shadow && rate.per_minute > 60 * recent / 2);
  return [{
    severity: 'note',
    title: 'Many more denials than before',
    text: `${formatRate(recent)} a second in the last 5 minutes, ${formatRate(before)} before.${culprit ? ' One key accounts for most of them.' : ''}`,
    key: culprit?.key,
  }];
}

/** @param {Shard} shard */
function shardRow(shard) {
  const isDown = shard.state === 'down';
  const isLate = shard.state === 'stalled' || shard.state === 'behind';
  const slots = formatNumber(shard.slots) + (shard.planned_slots === shard.slots ? '' : ' → ' + formatNumber(shard.planned_slots));
  const memory = formatMemory(shard.memory_mib) + (shard.memory_limit_mib > 0 ? ` of ${formatMemory(shard.memory_limit_mib)}` : '');
  return h(isDown ? 'li.gone' : 'li',
    icon(isDown ? 'bad' : isLate ? 'warn' : 'ok'),
    h('strong', `Shard ${shard.id}`),
    h('span.dim', `${slots} ${noun(shard.planned_slots, 'slot')}, ${memory}`),
    h('span.state', shard.state === 'up' && shard.leader ? `${shard.leader} leads` : shard.state, shard.self && ', this one'));
}

/** @param {Status} status */
function nodes(status) {
  const durability = {strict: 'Every decision is on disk before its reply', none: 'Nothing is written to disk'}[status.durability];
  return [
    h('h2', status.shards ? 'Nodes of this shard' : status.nodes.length ? 'Cluster' : 'Node'),
    status.nodes.length > 0 && h('ul.nodes', status.nodes.map(node => h(node.alive || node.wait ? 'li' : 'li.gone',
      icon(node.wait ? 'warn' : node.alive ? 'ok' : 'bad'),
      h('strong', node.name),
      h('span.dim', node.addr),
      h('span.state', describeNode(node))))),
    h('p.dim', durability ?? `Last written to disk ${formatSpan(status.flushed_ms)} ago`,
      `. ${formatNumber(status.clients)} of ${formatCount(status.clients_limit, 'connection')}.`),
  ];
}

/** @param {ClusterNode} node */
function describeNode(node) {
  if (node.wait) return node.wait;
  if (node.heard_ms < 0) return 'state unknown';
  if (!node.alive) return `no response for at least ${formatSpan(node.heard_ms)}`;
  if (node.role === 'leader') return 'leads';
  if (node.role === 'candidate') return 'candidate in an election';
  return node.behind_entries ? `${formatCount(node.behind_entries, 'entry', 'entries')} behind` : 'up to date';
}

/** @param {Status} status */
function denyingRules(status) {
  const list = state.got.rules;
  if (!list?.total) return null;
  return h('section',
    h('div.title', h('h2', 'Rules that deny most', h('small', describeRuleScope(status))), h('a', {href: '#/rules'}, `All ${formatNumber(list.total)}`)),
    list.rules.length ? ruleTable(list.rules) : h('p.empty', 'No rule has denied a request.'));
}

/** @param {Status} status */
function denyingPolicies(status) {
  const list = state.got.policies;
  const hasOnlyRules = list?.total === 0 && state.got.rules?.total !== 0;
  if (!list || hasOnlyRules) return null;
  const denying = list.policies.filter(policy => sum(policy.refused) > 0);
  return h('section',
    h('div.title',
      h('h2', denying.length ? 'Policies that deny most' : 'Policies', list.total > 0 && h('small', 'last 15 minutes')),
      list.total > 0 && h('a', {href: '#/policies'}, `All ${formatNumber(list.total)}`)),
    policyTable(status, denying.length ? denying : list.policies));
}
