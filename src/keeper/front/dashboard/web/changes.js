// What changed between two times, and how to undo it.
import {badge, command, field, fill, h, headline, lazy, link, sentence, show, submitTo, warnings} from './dom.js';
import {countText, parseTime, plural, timeText} from './format.js';
import {keepAnswer} from './live.js';
import {timelineField, timelineOptions} from './timeline-picker.js';
import {TONES, undeletePlan} from './version.js';

const RANGES = {'15m': '15 minutes', '1h': 'hour', '6h': '6 hours', '24h': '24 hours'};

function filterForm({cluster, parameters}, timelines) {
  const input = (label, name, placeholder) => field(label, {name, placeholder, value: parameters[name] ?? ''});
  const check = (label, name) => h('label.check', h('input', {type: 'checkbox', name, value: 'true', checked: parameters[name] === 'true'}), label);
  return h('form.card.stack', {onsubmit: submitTo(cluster, 'changes')},
    h('.row.fields', input('From', 'since', '15m'), input('To', 'until', 'now'), input('Namespace', 'namespace', 'all'), input('Kind', 'kind', 'all'),
      timelineField(timelineOptions(timelines), parameters.timeline, 'All'), h('button.primary', 'Show')),
    h('.row.spread', h('.row', check('Only deletions', 'deleted'), check('Every update, unfolded', 'all')),
      h('.row.small', h('span.muted', 'Last'), Object.entries(RANGES).map(([since, text]) => h('a', {href: link(cluster, 'changes', {...parameters, since, until: ''})}, text)))));
}

// The same selection as the entry's command.
function undeleteParameters(entry) {
  if (!entry.object && entry.in_snapshot_only) return {namespace: entry.namespace, at: entry.revision - 1};
  if (!entry.object) return {since: entry.revision, until: entry.last_revision, namespace: entry.namespace};
  return {object: entry.object, namespace: entry.namespace, at: !entry.began_earlier && entry.revision - 1};
}

function entryItem({cluster, api}, entry) {
  const {timeline} = entry;
  const objectLink = (key, text) => (key ? h('a', {href: link(cluster, 'object', {key, timeline})}, text) : text);
  const deleted = entry.change === 'deleted';
  return h('li',
    h('time', {datetime: entry.time, title: `Revision ${entry.revision}`}, entry.in_snapshot_only && 'before ', timeText(parseTime(entry.time))),
    badge(TONES[entry.change], entry.change),
    h('.stack',
      h('p.what', objectLink(entry.key, entry.what)),
      entry.detail && h('p.muted', h('code', entry.detail)),
      deleted ? command(entry.undo) : entry.undo && entry.object && h('details', h('summary', 'Revert'), command(entry.undo)),
      deleted && (entry.in_snapshot_only ? entry.object || entry.namespace : entry.namespace !== undefined) && lazy('Undelete plan', async () => undeletePlan(await api('undelete', {...undeleteParameters(entry), timeline}))),
      entry.members && h('details', h('summary', entry.members.length < entry.count ? `The first ${entry.members.length} of them` : `All ${entry.count} of them`),
        h('ul.members', entry.members.map((member) => h('li', objectLink(member.key, member.name)))))));
}

// The changes, with a mark at each break in history.
function listItems(page, {changes, breaks}) {
  const items = changes.map((entry) => entryItem(page, entry));
  for (const {position, text} of [...breaks].reverse()) items.splice(position, 0, h('li.across', h('h3', sentence(text))));
  return items;
}

function drawChanges(page, root, timelines) {
  const {cluster, api, parameters} = page;
  const list = h('section.card.stack', {'aria-label': 'Changes'});
  const since = parameters.since || '15m';
  const range = RANGES[since] && !parameters.until ? `In the last ${RANGES[since]}` : `From ${since} to ${parameters.until || 'now'}`;
  fill(root, headline(null, `Changes in ${cluster}`, `${range}, newest first.`), filterForm(page, timelines), list);

  show(list, async () => {
    const {result, warnings: texts, notes} = await api('changes', {...parameters, since});
    const hidden = Object.values(result.hidden).reduce((sum, count) => sum + count);
    const more = (changed, text) => h('a', {href: link(cluster, 'changes', {...parameters, ...changed})}, text);
    return [
      warnings(texts),
      result.changes.length + result.breaks.length > 0 && h('ol.entries', listItems(page, result)),
      result.changes.length === 0 && h('p', result.gaps.length > 0 ? 'No changes in the part of this range that is archived.' : 'No changes in this range.'),
      h('.stack.tight.small.muted',
        result.omitted > 0 && h('p', `${plural(result.omitted, 'earlier change')} did not fit. `,
          // Revisions may repeat across a break.
          more({until: result.changes.at(-1)[result.breaks.length > 0 ? 'time' : 'revision']}, 'Show earlier changes')),
        hidden > 0 && h('p', `${countText(hidden)} routine updates of leases, events, status and controllers' objects are not shown. `, more({all: 'true'}, 'Show them')),
        notes.map((note) => h('p', `Note: ${note}.`))),
    ];
  });
}

export const changesPage = (page) => keepAnswer(page, (root, timelines) => drawChanges(page, root, timelines));
