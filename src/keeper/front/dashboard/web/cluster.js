// One cluster: its verdict and timeline on the first screen; then the plan for a chosen time, members, jobs and size.
import {pause} from './api.js';
import {alarmsAndRisks, warningsBanner} from './banners.js';
import {chart, colour} from './charts.js';
import {badge, choice, command, facts, failure, field, fill, h, headline, link, loading, refill, show, table, warnings} from './dom.js';
import {STATES, checkedText, overviewFacts, stateOf} from './fleet.js';
import {MINUTE, countText, isoTime, parseTime, plural, sizeText, timeText} from './format.js';
import {showJobs, showMembers} from './cards.js';
import {RENEW_EVERY, keepCurrent} from './live.js';
import {Timeline} from './timeline.js';
import {timelineOptions, timelinePicker} from './timeline-picker.js';

const SERIES_MAX = 6;
const WINDOWS_MAX = 100;

// Calls `use` with each result: often while the keeper is indexing, and then once a minute.
async function keepIndexed({api, signal}, resource, progress, use) {
  while (!signal.aborted) {
    let wait = RENEW_EVERY;
    try {
      const {result, warnings: texts} = await api(resource);
      use(result);
      refill(progress, result.pending > 0 && h('p.small.muted', {'aria-busy': 'true'}, `Reading the backups: ${countText(result.pending)} to go…`), warningsBanner(texts));
      wait = result.pending > 0 ? 200 : MINUTE;
    } catch (error) {
      fill(progress, failure(error));
    }
    await pause(wait, signal);
  }
}

// On a quiet cluster, the revision is much older than the time that was asked for.
const chosenTime = (point) => parseTime(point.asked_time ?? point.time);

function planContent(cluster, {result: point, warnings: texts}) {
  const time = chosenTime(point);
  const step = (title, text) => h('.stack.tight', h('h3', title), command(text));
  return [
    warnings(texts),
    facts(['Revision', point.revision, timeText(parseTime(point.time))],
      ['To fetch', sizeText(point.bytes_to_fetch), `a snapshot and ${plural(point.replayed_revisions, 'revision')}`],
      ['Would be lost, at least', plural(point.revisions_after, 'revision'), `at ${timeText(Date.now()).slice(11)}, and any that are not backed up`]),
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

// The form that asks for a restore plan, the plan, and `choose`, which asks for that of a time.
function planForm(page, timelines, onTime) {
  const plan = h('.stack');
  const input = field('Time or revision', {name: 'at', required: true, placeholder: 'yesterday 14:00, 2026-08-10T02:14:05Z, 10m ago, latest, or a revision'});
  const picker = timelinePicker(timelineOptions(timelines), page.parameters.timeline, 'The one of that time');
  // The timeline that a link has set goes with that link's point alone.
  let byHand = false, latest;
  picker && picker.addEventListener('change', () => (byHand = true));
  input.addEventListener('input', () => picker && !byHand && (picker.lastChild.value = ''));
  const ask = (at) => {
    const point = latest = {at, timeline: picker ? picker.lastChild.value : ''};
    input.lastChild.value = at;
    history.replaceState(null, '', link(page.cluster, '', point));
    onTime(at.endsWith('Z') ? parseTime(at) : NaN);
    show(plan, async () => {
      const response = await page.api('point', point);
      if (point === latest) onTime(chosenTime(response.result));
      return planContent(page.cluster, response);
    }).then(() => plan.scrollIntoView({block: 'nearest'}));
  };
  const form = h('form', {onsubmit: (event) => {
    event.preventDefault();
    ask(input.lastChild.value.trim());
  }}, h('.row.fields', input, picker, h('button.primary', 'Show the restore plan')));
  return {form, plan, ask, choose: (at) => {
    if (picker) picker.lastChild.value = '';
    ask(at);
  }};
}

// A plan and its commands stay through an outage; what can be restored does not.
function showTimeline(page, card) {
  const [outage, lanes, progress, windows] = [loading(), null, loading(), null].map((content) => h('.stack.tight', content));
  let timeline, asking;
  fill(card, outage, lanes);
  keepCurrent(page.signal, () => page.api('timeline'), ({value, error}) => {
    fill(outage, error && [h('h2', 'What can be restored is unknown'), failure(error)]);
    lanes.hidden = progress.hidden = windows.hidden = Boolean(error);
    if (error) return;
    refill(windows, windowsTable(value.result.timelines));
    if (timeline) return timeline.setData(value.result);
    timeline = new Timeline(lanes, value.result, page.signal, (at) => asking.choose(at));
    asking = planForm(page, value.result.timelines, (time) => timeline.setPicked(time));
    card.append(progress, asking.form, asking.plan, windows);
    if (page.parameters.at) asking.ask(page.parameters.at);
    keepIndexed(page, 'activity', progress, (activity) => timeline.setMinutes(activity.minutes));
  });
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

function showSizes(page, card) {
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
  keepIndexed(page, 'sizes', progress, (sizes) => {
    points = sizes.points;
    draw();
  });
}

function summaryContent(cluster, {value, error}) {
  const overview = value?.result, state = stateOf(overview);
  const [tone, , title] = STATES[state];
  if (error) return [headline(tone, title(cluster)), failure(error)];
  const checked = `${checkedText([overview], parseTime(overview.now))}${state === 'unasked' ? ' The cluster itself was not asked.' : ''}`;
  return [h('.verdict', headline(tone, title(cluster, 'is'), checked), overviewFacts(overview)), alarmsAndRisks(cluster, overview), warningsBanner(value.warnings)];
}

export function clusterPage(page) {
  const {root, signal, cluster, api} = page;
  const summary = h('.stack.tight', loading());
  const [timelineCard, membersCard, jobsCard] = [0, 1, 2].map(() => h('section.card.stack.tight'));
  const sizes = h('.stack');
  fill(root, summary, timelineCard, membersCard, jobsCard,
    h('details.card', {ontoggle: () => sizes.firstChild || showSizes(page, sizes)}, h('summary', h('h2', 'Size over time')), sizes));
  keepCurrent(signal, () => api('overview'), (report) => refill(summary, summaryContent(cluster, report)));
  showTimeline(page, timelineCard);
  showMembers(page, membersCard);
  showJobs(page, jobsCard);
}
