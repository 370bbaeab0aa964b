// One object's past: how it looked at a time, and its versions, across timelines.
import {failure, field, fill, h, headline, lazy, link, loading, notice, show, warnings} from './dom.js';
import {plural} from './format.js';
import {keepAnswer} from './live.js';
import {timelineOptions} from './timeline-picker.js';
import {versionItem, whenText, wholeObject} from './version.js';

const OPEN_AT_FIRST = 3;
const [FIRST_LIMIT, LATER_LIMIT] = [50, 200];
// Loading goes on by itself until it has found so many changes, or made so many requests.
const CHANGES_WANTED = 5, REQUESTS_MAX = 8;

function timeForm({cluster, api, parameters}) {
  const result = h('.stack.tight');
  const input = field('Time or revision', {name: 'at', required: true, value: parameters.at ?? '', placeholder: 'yesterday 14:00, 10m ago, latest, or a revision'});
  const ask = (at) => {
    history.replaceState(null, '', link(cluster, 'object', {...parameters, at}));
    show(result, async () => {
      // A time tells its timeline.
      const response = await api('object', {key: parameters.key, at, timeline: /^\d+$/.test(at) && parameters.timeline});
      return [h('p.small.muted', `At revision ${response.result.revision} of the cluster:`), wholeObject(response),
        response.notes.map((note) => h('p.small.muted', `Note: ${note}.`))];
    });
  };
  if (parameters.at) ask(parameters.at);
  return [h('form', {onsubmit: (event) => {
    event.preventDefault();
    ask(input.lastChild.value.trim());
  }}, h('.row.fields', input, h('button.primary', 'Show it as it was'))), result];
}

// Items for `added`, the newest of which comes first. Each run of status updates is folded into one.
function foldedItems(page, added, versions) {
  const runs = [];
  for (const version of added) {
    if (version.routine && runs.at(-1)?.[0].routine) runs.at(-1).push(version);
    else runs.push([version]);
  }
  const opened = versions.filter((version) => !version.routine).slice(0, OPEN_AT_FIRST);
  const item = (version) => versionItem(page, version, versions, opened.includes(version));
  return runs.map((run) => (!run[0].routine ? item(run[0])
    : h('li.across', lazy(`${plural(run.length, 'status update')}, the last ${run[0].in_snapshot_only ? '' : 'at '}${whenText(run[0])}`, () => h('ol.entries', run.map(item))))));
}

function drawObject(page, root, timelines) {
  const {cluster, api, parameters: {key, timeline}} = page;
  const labels = new Map(timelineOptions(timelines)), current = timelines.at(-1);
  const first = labels.has(timeline) ? timeline : current?.timeline;
  const title = h('div', headline(null, key, 'History, newest first.'));
  const asItWas = h('section.card.stack', {'aria-label': 'As it was'});
  const [gone, problems, list, end] = [h('.stack'), h('.stack'), h('ol.entries'), h('.stack.tight')];
  fill(root, title, gone, asItWas, h('section.card.stack', {'aria-label': 'Versions'}, problems,
    first !== current?.timeline && h('p.small', 'This begins in an earlier timeline. ', h('a', {href: link(cluster, 'object', {key})}, 'Begin with the current one')), list, end));

  const versions = [], texts = new Set();
  let at = first, until;  // where the next versions are

  // Returns how many of them are more than a status update.
  const loadNext = async () => {
    const name = at;
    const {result: history, warnings: more} = await api('history', {key, timeline: name, until, limit: until ? LATER_LIMIT : FIRST_LIMIT});
    const {object, namespace} = history;
    fill(title, headline(null, history.name, `History, newest first. ${object ? 'The data of Secrets is hidden.' : 'Values of plain keys are not shown.'}`));
    if (object && !asItWas.firstChild) fill(asItWas, timeForm(page));
    more.forEach((text) => texts.add(text));
    fill(problems, warnings([...texts]));

    const added = history.versions.reverse().map((version) => ({...version, object, namespace, timeline: name}));
    versions.push(...added);
    if (added.length > 0 && !until && name !== first) list.append(h('li.across', h('h3', `Before a break in history, in the timeline of ${labels.get(name)}`)));
    list.append(...foldedItems(page, added, versions));
    [at, until] = history.more ? [at, added.at(-1).revision - 1] : [history.earlier_timeline, undefined];
    return added.filter((version) => !version.routine).length;
  };

  // Only a snapshot shows what the cluster has not had since.
  const tellIfGone = async () => {
    if (versions.length === 0 || versions[0].timeline === current.timeline || current.windows.length === 0) return;
    const {result, warnings: doubts} = await api('history', {key, limit: 1});
    fill(gone, result.versions.length === 0 && doubts.length === 0 && notice('bad', h('p', 'It is gone: the cluster has not had it since the last break in history.')));
  };

  const loadOlder = async () => {
    fill(end, loading());
    let failed;
    try {
      for (let found = 0, requests = 0; found < CHANGES_WANTED && requests < REQUESTS_MAX && at; requests++) found += await loadNext();
      await tellIfGone();
    } catch (error) {
      failed = failure(error);
    }
    fill(end, failed, at || failed ? h('div', h('button', {type: 'button', onclick: loadOlder}, failed ? 'Try again' : 'Show older versions'))
      : h('p.muted', versions.length > 0 ? 'The backups hold no older version.' : 'The backups hold no version of it.'));
  };
  loadOlder();
}

export const objectPage = (page) => keepAnswer(page, (root, timelines) => drawObject(page, root, timelines));
