// One object's versions with their diffs, and the plan of an undelete.
import {badge, command, fill, h, headline, lazy, link, show, warnings} from './dom.js';
import {parseTime, sizeText, timeText} from './format.js';
import {keepAnswer} from './live.js';

export const TONES = {created: 'good', changed: 'plain', deleted: 'bad'};
const LINE_TONES = {'+': '.good', '-': '.bad', '@': '.muted'};
const OPEN_DIFFS = 3;

export function undeletePlan({result: plan, warnings: texts}) {
  return [warnings(texts), h('pre.diff.wrapped', plan.text.trimEnd().split('\n').map((line) => h(line.includes('WARNING') ? 'span.warn' : 'span', line.trim()))),
    h('p.small.muted', 'From the backups alone. Add ', h('code', '--kubeconfig FILE'), ' to the command to compare with the cluster, and then ', h('code', '--yes'), '.')];
}

const diffView = (diff) => h('pre.diff', {tabindex: 0}, diff.trimEnd().split('\n').map((line) => h(`span${LINE_TONES[line[0]] ?? ''}`, line)));

function drawObject({cluster, api, parameters: {key, timeline, limit}}, root) {
  const title = h('div', headline(null, key, 'History, newest first.'));
  const list = h('section.card.stack', {'aria-label': 'Versions'});
  fill(root, title, list);
  show(list, async () => {
    const {result: history, warnings: texts} = await api('history', {key, timeline, limit});
    fill(title, headline(null, history.name, history.object ? 'History, newest first. The data of Secrets is hidden.' : 'History, newest first. Values of plain keys are not shown.'));
    const opened = history.versions.filter((version) => version.diff && !version.routine).slice(-OPEN_DIFFS);
    const item = (version) => h('li',
      h('time', {datetime: version.not_after}, version.in_snapshot_only && 'before ', timeText(parseTime(version.not_after))),
      badge(TONES[version.change], version.change),
      h('.stack',
        h('p', version.summary && [h('span.what', version.summary), ' '],
          h('span.small.muted', `revision ${version.revision}`, version.change !== 'deleted' && `, ${sizeText(version.bytes)}`)),
        version.diff && h('details', {open: opened.includes(version)}, h('summary', 'Diff'), diffView(version.diff)),
        version.undo && !version.routine && (version.change === 'deleted' ? command(version.undo) : h('details', h('summary', 'Revert to the version before'), command(version.undo))),
        version.change === 'deleted' && history.object && lazy('Undelete plan', async () =>
          undeletePlan(await api('undelete', {object: history.object, namespace: history.namespace, at: version.revision, timeline})))));
    return [warnings(texts), history.versions.length > 0 && h('ol.entries', history.versions.reverse().map(item)),
      history.more && h('p.small', h('a', {href: link(cluster, 'object', {key, timeline, limit: history.versions.length * 4})}, 'Show older versions')),
      history.versions.length === 0 && h('p', 'The backups hold no version of it.')];
  });
}

export const objectPage = (page) => keepAnswer(page, (root) => drawObject(page, root));
