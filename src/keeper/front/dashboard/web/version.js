// One version of an object, as an item of its history; and the plan of an undelete.
import {badge, command, h, lazy, show, warnings} from './dom.js';
import {parseTime, plural, sizeText, timeText} from './format.js';

export const TONES = {created: 'good', changed: 'plain', deleted: 'bad'};
const LINE_TONES = {'+': '.good', '-': '.bad', '@': '.muted'};

export function undeletePlan({result: plan, warnings: texts}) {
  return [warnings(texts), h('pre.diff.wrapped', plan.text.trimEnd().split('\n').map((line) => h(/^ +(WARNING|ERROR) /.test(line) ? 'span.warn' : 'span', line.replace(/^  (?=\S)/, '')))),
    h('p.small.muted', 'From the backups alone. Add ', h('code', '--kubeconfig FILE'), ' to the command to compare with the cluster, and then ', h('code', '--yes'), '.')];
}

const lines = (text, tones) => h('pre.diff', {tabindex: 0}, text.trimEnd().split('\n').map((line) => h(`span${tones[line[0]] ?? ''}`, line || ' ')));
const diffView = (diff) => lines(diff, LINE_TONES);
export const wholeObject = ({result, warnings: texts}) => [warnings(texts), lines(result.yaml, {})];

// Only snapshots tell of some changes, and do not say when they were made.
export function whenText({change, in_snapshot_only: vague, not_before: earliest, not_after: latest}) {
  const [from, to] = [earliest, latest].map(parseTime);
  if (!vague) return timeText(to);
  return change === 'deleted' && from > 0 ? `between ${timeText(from)} and ${timeText(to)}` : `before ${timeText(to)}`;
}

// `versions` are those that the page has loaded, newest first.
function comparison({api, parameters: {key}}, version, versions) {
  const result = h('.stack.tight'), picker = h('.stack.tight');
  const compare = (other) => show(result, async () => {
    const [to, from] = versions.filter((one) => one === version || one === other);
    const {result: {diff}, warnings: texts} = await api('diff', {key, from: from.revision, from_timeline: from.timeline, to: to.revision, to_timeline: to.timeline});
    return [warnings(texts), h('p.small.muted', `From revision ${from.revision} to revision ${to.revision}:`), diff ? diffView(diff) : h('p', 'They do not differ.')];
  });
  const offer = () => picker.replaceChildren(h('label.field', 'The other version', h('select', {onchange: (event) => compare(versions[event.target.value])},
    h('option', {value: '', disabled: true, selected: true}, 'Choose one'),
    versions.map((one, i) => one !== version && one.change !== 'deleted' && h('option', {value: i}, `${whenText(one)}, revision ${one.revision} ${one.summary}`)))));
  return h('details', {ontoggle: offer}, h('summary', 'Compare'), h('.stack.tight', picker, result));
}

// `version` has its `timeline`, and the `object` and `namespace` of its history. If `open`, it shows its diff, or else the whole object.
export function versionItem(page, version, versions, open) {
  const {api, parameters: {key}} = page;
  const {object, namespace, timeline, revision, undo, diff} = version;
  const deleted = version.change === 'deleted';
  return h('li',
    h('time', {datetime: version.not_after}, whenText(version)),
    badge(TONES[version.change], version.change),
    h('.stack',
      h('p', version.summary && [h('span.what', version.summary), ' '], version.manager && ['by ', h('code', version.manager), ' '],
        h('span.small.muted', deleted && version.in_snapshot_only ? 'not in the archive' : `revision ${revision}`, !deleted && `, ${sizeText(version.bytes)}`)),
      version.taken_over && h('p.small.muted', 'The version that the cluster had after the break.'),
      version.skipped && h('p.small.muted', `The backups lack ${plural(version.skipped, 'version')} before it.`),
      deleted && undo && command(undo),
      h('.row.views',
        diff && h('details', {open}, h('summary', 'Diff'), diffView(diff)),
        object && !deleted && [
          lazy('Whole object', async () => wholeObject(await api('object', {key, version: revision, timeline})), open && !diff),
          comparison(page, version, versions)],
        undo && !deleted && !version.routine && h('details', h('summary', 'Revert to the version before'), command(undo)),
        version.undo_alone && lazy('Revert only this change', async () =>
          [command(version.undo_alone), undeletePlan(await api('undelete', {object, namespace, change: revision, timeline}))]),
        undo && deleted && object && lazy('Undelete plan', async () => undeletePlan(await api('undelete', {object, namespace, at: version.undo_at, timeline}))))));
}
