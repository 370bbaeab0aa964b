// The list of snapshots and bundles.
import {badge, fill, h, headline, link, sentence, submitTo, table, warnings} from './dom.js';
import {countText, parseTime, plural, sizeText, timeText} from './format.js';
import {keepPage} from './live.js';
import {timelineOptions, timelinePicker} from './timeline-picker.js';

const ROWS_AT_FIRST = 50;

function state(backup) {
  if (backup.stores.length === 0) return badge('bad', '! Lost');
  if (backup.suspect) return badge('bad', '! Suspect');
  if (backup.damaged.length > 0) return badge('warn', 'Damaged copy');
  return backup.proven ? badge('good', '✓ Proven') : badge('plain', 'Stored');
}

const notes = (backup) => [
  backup.pinned && [badge('plain', 'Pinned'), ' '],
  [backup.suspect, backup.damaged.length > 0 && `damaged in ${backup.damaged.join(', ')}`, backup.strain].filter(Boolean).map((text) => [sentence(text), ' ']),
  backup.note,
];

// `counts` keeps how many rows each list shows, by its title.
function listCard(counts, title, backups, columns, row) {
  const card = h('section.card.stack');
  const draw = (count) => fill(card, h('h2', title), backups.length === 0 ? h('p.muted', 'There are none.') : table(title, columns, backups.slice(0, count).map(row)),
    backups.length > count && h('div', h('button', {type: 'button', onclick: () => draw(counts[title] = count * 4)}, `Show more of the ${countText(backups.length)}`)));
  return draw(counts[title] ?? ROWS_AT_FIRST);
}

function drawBackups({root, cluster, parameters}, counts, {result: all, warnings: texts, timelines}) {
  const of = (kind) => all.filter((one) => one.kind === kind && [one.timeline, '', undefined].includes(parameters.timeline))
    .sort((a, b) => parseTime(b.last_seen) - parseTime(a.last_seen));
  const [snapshots, bundles] = [of('full'), of('bundle')];
  const time = (backup) => timeText(parseTime(backup.last_seen));
  const picker = timelinePicker(timelines, parameters.timeline, 'All');
  fill(root, headline(null, `Backups of ${cluster}`, `${plural(snapshots.length, 'snapshot')} and ${plural(bundles.length, 'bundle')}, newest first. A snapshot's time leads to its restore plan.`),
    warnings(texts), picker && h('form.card', {onsubmit: submitTo(cluster, 'backups')}, h('.row.fields', picker, h('button.primary', 'Show'))),
    listCard(counts, 'Snapshots', snapshots, ['Taken', 'State', 'Revision.number', 'Keys.number', 'Size.number', 'Stores', 'Note.wide'], (one) => [
      h('a', {href: link(cluster, '', {at: String(one.last_revision), timeline: one.timeline}), title: one.name}, time(one)),
      state(one), one.last_revision, countText(one.keys), sizeText(one.bytes), one.stores.join(', '), notes(one)]),
    listCard(counts, 'Bundles', bundles, ['Taken', 'State', 'Kubernetes', 'Files.number', 'Size.number', 'Stores', 'Note.wide'], (one) => [
      h('span', {title: one.name}, time(one)), state(one), one.kubernetes_version || '–', countText(one.keys), sizeText(one.bytes), one.stores.join(', '), notes(one)]));
}

export function backupsPage(page) {
  const counts = {};
  keepPage(page, async () => {
    const [backups, windows] = await Promise.all([page.api('backups'), page.api('windows')]);
    return {...backups, timelines: timelineOptions(windows.result)};
  }, (loaded) => drawBackups(page, counts, loaded));
}
