// One cluster: its verdict and timeline on the first screen; then the plan for a chosen time, members, jobs and size.
import {pause} from './api.js';
import {alarmsAndRisks, warningsBanner} from './banners.js';
import {chart, colour} from './charts.js';
import {badge, choice, command, facts, failure, field, fill, h, headline, link, loading, show, table, warnings} from './dom.js';
import {overviewFacts} from './fleet.js';
import {MINUTE, countText, isoTime, parseTime, plural, sizeText, timeText} from './format.js';
import {showJobs, showMembers} from './cards.js';
import {Timeline} from './timeline.js';
import {timelinePicker} from './timeline-picker.js';

const SERIES_MAX = 6;
const WINDOWS_MAX = 100;

// Calls `use` with each partial result, until the keeper has indexed everything.
async function untilIndexed({api, signal}, resource, progress, use) {
  try {
    for (let pending = 1; pending > 0;) {
      const {result, warnings: texts} = await api(resource);
      pending = result.pending;
      use(result);
      fill(progress, pending > 0 && h('p.small.muted', {'aria-busy': 'true'}, `Reading the backups for the first time: ${countText(pending)} to go…`), warningsBanner(texts));
      if (pending > 0) await pause(200, signal);
    }
  } catch (error) {
    if (error.name !== 'AbortError') fill(progress, failure(error));
  }
}

function planContent(cluster, {result: point, warnings: texts}) {
  const time = parseTime(point.time);
  const step = (title, text) => h('.stack.tight', h('h3', title), command(text));
  return [
    warnings(texts),
    facts(['Revision', point.revision, timeText(time)],
      ['To fetch', sizeText(point.bytes_to_fetch), `a snapshot and ${plural(point.replayed_revisions, 'revision')}`],
      ['Would be lost', plural(point.revisions_after, 'revision'), 'and any that are not backed up']),
    step('Roll the cluster back: prints the runbook', point.commands.plan),
    step('Or restore into a directory', point.commands.restore),
    h('p.small', h('a', {href: link(cluster, 'changes', {since: isoTime(time - 5 * MINUTE), until: isoTime(time + 15 * MINUTE)})},
      'See what changed around this time'), ' to bring back single objects instead.'),
  ];
}

function windowsTable(timelines) {
  const rows = timelines.flatMap((timeline) => [...timeline.windows, ...timeline.holes]
    .sort((a, b) => a.first_revision - b.first_revision)
    .map((span) => [
      span.why === undefined ? badge('good', 'Restorable') : badge('warn', 'Gap'),
      ...[span.from, span.to].map((text) => (parseTime(text) > 0 ? timeText(parseTime(text)) : 'unknown')),
      `${span.first_revision}–${span.last_revision}`,
      (span.why ?? `${plural(span.events, 'change')}, ${plural(span.fulls, 'snapshot')}`) + (timeline.living ? '' : ` (timeline ${timeline.timeline})`),
    ])).reverse();
  const gaps = timelines.reduce((sum, timeline) => sum + timeline.holes.length, 0);
  return h('details', h('summary', `${plural(rows.length - gaps, 'window')}, ${gaps ? plural(gaps, 'gap') : 'no gaps'}`),
    table('Windows and gaps', ['State', 'From', 'To', 'Revisions', 'Note.wide'], rows.slice(0, WINDOWS_MAX)),
    rows.length > WINDOWS_MAX && h('p.small.muted', 'These are the newest. ', h('code', 'engram-keeper windows'), ' lists all.'));
}

async function showTimeline(page, card) {
  const {result: data} = await page.api('timeline');
  const plan = h('.stack');
  const input = field('Time or revision', {name: 'at', required: true, placeholder: '2026-08-10T02:14:05Z, 10m ago, latest, or a revision'});
  const picker = timelinePicker(data.timelines, page.parameters.timeline, 'The one of that time');
  const choose = (at) => {
    const point = {at, timeline: picker ? picker.lastChild.value : ''};
    input.lastChild.value = at;
    history.replaceState(null, '', link(page.cluster, '', point));
    timeline.setPicked(at.endsWith('Z') ? parseTime(at) : NaN);
    show(plan, async () => planContent(page.cluster, await page.api('point', point))).then(() => plan.scrollIntoView({block: 'nearest'}));
  };
  const timeline = new Timeline(card, data, page.signal, (time) => choose(isoTime(time)));
  const progress = h('.stack', loading());
  card.append(progress, h('form', {onsubmit: (event) => {
    event.preventDefault();
    choose(input.lastChild.value.trim());
  }}, h('.row.fields', input, picker, h('button.primary', 'Show the restore plan'))), plan, windowsTable(data.timelines));
  if (page.parameters.at) choose(page.parameters.at);
  await untilIndexed(page, 'activity', progress, (activity) => timeline.setMinutes(activity.minutes));
}

// The largest groups of the newest snapshot, and the rest as one.
function sizeSeries(points, by) {
  const newest = points.at(-1)[by];
  const names = Object.keys(newest).sort((a, b) => newest[b].bytes - newest[a].bytes).slice(0, SERIES_MAX);
  const sum = (point, wanted, what) => Object.entries(point[by]).reduce((total, [name, size]) => total + (wanted(name) ? size[what] : 0), 0);
  const series = (name, wanted) => ({name, keys: sum(points.at(-1), wanted, 'keys'), bytes: points.map((point) => sum(point, wanted, 'bytes'))});
  return [...names.map((name) => series(name, (one) => one === name)), series('All others', (one) => !names.includes(one))]
    .filter((one) => one.bytes.some((bytes) => bytes > 0));
}

async function showSizes(page, card) {
  let points = [], by = 'resources', drawn = new AbortController();
  page.signal.addEventListener('abort', () => drawn.abort());
  const body = h('.stack'), progress = h('.stack', loading());
  const draw = () => {
    drawn.abort();
    drawn = new AbortController();
    const series = points.length > 0 ? sizeSeries(points, by) : [];
    if (series.length === 0) return fill(body, h('p.muted', 'No snapshot holds a key yet.'));
    const element = points.length > 1 && h('.chart', {role: 'img', 'aria-label': 'Size over time; the table below has the figures'});
    const growth = (bytes) => `${bytes < 0 ? '−' : '+'}${sizeText(Math.abs(bytes))}`;
    fill(body, element, table('Sizes', [by === 'resources' ? 'Resource' : 'Namespace', 'Keys.number', 'Size.number', `Since ${timeText(parseTime(points[0].time)).slice(0, 10)}.number`],
      series.map((one, i) => [[h('span.swatch', {style: {background: colour(`series-${i}`)}}), one.name], countText(one.keys), sizeText(one.bytes.at(-1)),
        growth(one.bytes.at(-1) - one.bytes[0])])));
    // The last series is drawn lowest.
    const rows = points.map((point, i) => [new Date(point.time), ...series.map((one) => one.bytes[i]).reverse()]);
    if (element) {
      chart(element, rows, drawn.signal, {yLabel: sizeText, yAxis: {labelsKMG2: true, axisLabelWidth: 56}, stackedGraph: true, fillAlpha: 0.75, strokeWidth: 0,
        colors: series.map((_, i) => colour(`series-${i}`)).reverse()});
    }
  };
  fill(card, h('.row', choice('Group by', {'By resource': 'resources', 'By namespace': 'namespaces'}, by, (value) => {
    by = value;
    draw();
  })), body, progress);
  await untilIndexed(page, 'sizes', progress, (sizes) => {
    points = sizes.points;
    draw();
  });
}

export async function clusterPage(page) {
  const {root, cluster, api} = page;
  const summary = h('.stack.tight');
  const [timelineCard, membersCard, jobsCard] = [loading(), null, null].map((content) => h('section.card.stack.tight', content));
  const sizes = h('.stack');
  fill(root, summary, timelineCard, membersCard, jobsCard,
    h('details.card', {ontoggle: () => sizes.firstChild || showSizes(page, sizes)}, h('summary', h('h2', 'Size over time')), sizes));
  showMembers(page, membersCard);
  showJobs(page, jobsCard);
  show(summary, async () => {
    const {result: overview} = await api('overview');
    const good = overview.status.protected;
    return [h('.verdict', headline(good ? 'good' : 'bad', `${cluster} is ${good ? 'protected' : 'at risk'}`, `Checked ${timeText(parseTime(overview.now))} UTC.`),
      overviewFacts(overview)), alarmsAndRisks(cluster, overview)];
  });
  await showTimeline(page, timelineCard).catch((error) => fill(timelineCard, failure(error)));
}
