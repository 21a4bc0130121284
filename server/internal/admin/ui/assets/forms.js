// The fields of each action's dialog.

/** @import {Content} from './dom.js' */
/** @import {Action, Key} from './types.js' */
import {h} from './dom.js';
import {describeKeyLimit} from './limits.js';
import {randomID} from './routes.js';

/**
 * @typedef {object} Form
 * @property {Content} fields each is named after a field of the request to api/key
 * @property {(values: Record<string, string>) => string} toCommand returns the equivalent shell command
 */

/** @param {string} word */
const quote = word => /^[\w+/.:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

/** @param {Record<string, string>} values */
const overrideFlags = values => (values.for ? ' --for ' + quote(values.for) : '') + (values.note ? ' --note=' + quote(values.note) : '');

/**
 * Replaces the last occurrence, because the key comes earlier and may have the same text.
 * @type {(command: string, proposed: string, typed: string) => string}
 */
function replaceProposal(command, proposed, typed) {
  const at = command.lastIndexOf(proposed);
  return command.slice(0, at) + typed + command.slice(at + proposed.length);
}

/** @type {(label: string, input: {name: string, value?: string | number, required?: boolean}, hint: string) => Element} */
function field(label, input, hint) {
  const attributes = {...input, pattern: input.required && '.*\\S.*', maxlength: 256, autocomplete: 'off', autocapitalize: 'none'};
  return h('label.field', label, h('input', attributes), h('small', hint));
}

const noteField = () => field('Note', {name: 'note'}, 'Why, for whoever looks at the key next.');

/** @type {(value: string, what: string) => Element} */
const durationField = (value, what) => field('For', {name: 'for', value}, `A duration such as 30m, 12h or 7d. Leave it empty for ${what} that never ends.`);

/** @param {Key} k */
const blockStays = k => !k.inherited && k.layers?.some(layer => layer.override === 'BLOCK') && ' The block stays.';

/** @type {(k: Key, action: Action) => Form} */
export function createForm(k, action) {
  if (action.units) return grantForm(k, action);
  if (action.limit) return raiseForm(k, action);
  const effect = h('p', action.effect);
  switch (action.id) {
    case 'block':
      return {fields: [effect, durationField('1h', 'a block'), noteField()], toCommand: values => action.command + overrideFlags(values)};
    case 'exempt':
      return {
        fields: [effect, h('input', {type: 'hidden', name: 'for', value: '1h'}), noteField()],
        toCommand: values => replaceProposal(action.command, ' --for 1h', overrideFlags(values)),
      };
    default:
      return {fields: effect, toCommand: () => action.command};
  }
}

/** @type {(k: Key, action: Action) => Form} */
function raiseForm(k, action) {
  const hint = k.rate
    ? 'x3 triples the key’s limit, +500 adds to its burst, and a burst and a rate such as 200 1000/m replace it.'
    : 'x3 triples the key’s limit, +500 adds to it, and a number replaces it.';
  return {
    fields: [
      h('p', `Current limit: ${describeKeyLimit(k)}. The key keeps its usage.`, blockStays(k)),
      field('New limit', {name: 'limit', value: action.limit, required: true}, hint),
      durationField('12h', 'a raise'),
      noteField(),
    ],
    toCommand: values => replaceProposal(action.command, `${action.limit} --for 12h`, values.limit.split(/\s+/).map(quote).join(' ') + overrideFlags(values)),
  };
}

/**
 * The ID is generated once per form, so a double click or a retry grants only once.
 * @type {(k: Key, action: Action) => Form}
 */
function grantForm(k, action) {
  const isBalance = k.period === 'lifetime';
  const scope = action.key === k.key
    ? ' The grant applies only to checks that send this key to LIMIT or /limit. Gateway rules count this caller under other keys.'
    : ' The grant does not apply to the caller’s other counters.';
  return {
    fields: [
      h('p', isBalance ? 'Adds to the balance.' : `Adds to the limit for this ${k.period} only, unless the units are kept.`,
        ' The key keeps its usage.', blockStays(k), k.counters && scope),
      field('Amount', {name: 'units', value: action.units, required: true}, 'A negative amount takes grants back.'),
      field('ID', {name: 'id', value: 'ui-' + randomID(), required: true},
        'A grant with the same ID is applied only once within 32 days. Use the order number, if there is one.'),
      !isBalance && h('label.choice', h('input', {type: 'checkbox', name: 'keep', checked: action.keep}), 'Keep the units until they are spent'),
    ],
    toCommand(values) {
      const typed = `${quote(values.units)} --id ${quote(values.id)}${values.keep ? ' --keep' : ''}`;
      return action.command.replace(/\d+ --id \S+(?: --keep)?( --db \d+)?$/, (_, db = '') => typed + db);
    },
  };
}
