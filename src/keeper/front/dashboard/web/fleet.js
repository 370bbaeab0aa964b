// The first page: whether all is well, and a card for each cluster.
import {get} from './api.js';
import {alarmsAndRisks} from './banners.js';
import {badge, facts, fill, h, headline, link, loading, notice, refill, sentence, swatch} from './dom.js';
import {MINUTE, agoText, parseTime, plural, roughText, spanText, timeText} from './format.js';
import {keepCurrent} from './live.js';

const DAY_STATES = {continuous: 'Every change', gap: 'Has a gap', snapshots: 'Snapshots only', none: 'No backups'};

// For each state of a cluster: its tone, its badge, and the headline of the clusters `who`.
export const STATES = {
  risk: ['bad', '! At risk', (who, are) => `${who} ${are} at risk`],
  unknown: ['bad', 'Unknown', (who) => `The state of ${who} is unknown`],
  unasked: ['plain', 'Backups only', (who) => `No fault was found in the backups of ${who}`],
  protected: ['good', '✓ Protected', (who, are) => `${who} ${are} protected`],
};

// What is not known yet, or no longer, is never called protected.
export function stateOf(overview) {
  if (!overview) return 'unknown';
  return overview.status.protected ? 'protected' : overview.risks.length > 0 ? 'risk' : 'unasked';
}

// A verdict that the keepers have recorded is as old as that record.
export function checkedText(overviews, now) {
  const reported = overviews.filter((overview) => overview?.reported).map((overview) => parseTime(overview.reported));
  return reported.length > 0 ? `As the keepers reported at ${timeText(Math.min(...reported))} UTC.` : `Checked ${timeText(now)} UTC.`;
}

export function overviewFacts(overview) {
  const now = parseTime(overview.now);
  const {status, last_drill: drill, last_snapshot: last, next_snapshot: next, stores, unknown, reported} = overview;
  const untilNext = next && parseTime(next) - now;
  const faulty = stores.filter((store) => store.state !== 'ok');
  return facts(
    [reported ? 'RPO as reported' : 'RPO now', status.rpo_seconds === undefined ? 'Unknown' : spanText(status.rpo_seconds), reported ? agoText(parseTime(reported), now) : 'would be lost'],
    ['RTO at last drill', drill ? (drill.passed ? spanText(drill.rto_seconds) : 'Failed') : unknown.includes('last_drill') ? 'Unknown' : 'No drill yet',
      drill && !drill.passed ? agoText(parseTime(drill.began), now) : status.proof],
    ['Next snapshot', !next ? 'Unknown' : untilNext > 0 ? `in ${roughText(untilNext)}` : untilNext > -5 * MINUTE ? 'Due now' : 'Overdue',
      last && `last one ${agoText(parseTime(last), now)}`],
    ['Stores', stores.some((store) => store.state === 'unknown') ? 'Unknown' : `${stores.length - faulty.length} of ${stores.length} ok`,
      stores.map((store) => `${store.name} ${store.state}`).join(' · ')]);
}

function dayStrip(days) {
  const describe = (day) => `${day.date}: ${DAY_STATES[day.state].toLowerCase()}`;
  const present = Object.entries(DAY_STATES).filter(([state]) => days.some((day) => day.state === state));
  return h('.stack.tight',
    h('ol.days', {'aria-label': 'What can be restored of the last 30 days'},
      days.map((day) => h(`li.${day.state}`, {title: describe(day)}, h('span.hidden-text', describe(day))))),
    h('.row.spread.small.muted', 'Last 30 days', h('.legend', present.map(([state, text]) => swatch(state, text)))));
}

const KEEPER_STATES = {protected: STATES.protected, 'at risk': STATES.risk, stopped: ['plain', 'Stopped'], silent: ['bad', '! Silent']};

function keeperList(overview) {
  const {keepers = []} = overview.status;
  const running = keepers.filter((keeper) => keeper.state === 'protected' || keeper.state === 'at risk');
  return keepers.length > 0 && h('.row.small', {role: 'group', 'aria-label': 'Keepers'}, h('span.muted', `Keepers: ${running.length} of ${keepers.length}`),
    keepers.map((keeper) => h('span', {title: [`Last heard ${agoText(parseTime(keeper.at), parseTime(overview.now))}`, ...keeper.risks].join('\n')},
      `${keeper.host || keeper.id} `, badge(...KEEPER_STATES[keeper.state]))));
}

function cardContent(cluster, {overview, error}) {
  return [
    h('.row.spread', h('.row', h('h2', h('a', {href: link(cluster)}, cluster)), badge(...STATES[stateOf(overview)])),
      h('.row.small', h('a', {href: link(cluster)}, 'Overview'), h('a', {href: link(cluster, 'changes')}, 'Changes'))),
    error ? notice('bad', h('p', sentence(error.message))) : [alarmsAndRisks(cluster, overview), overviewFacts(overview), keeperList(overview), overview.days.length > 0 && dayStrip(overview.days)],
  ];
}

function verdict(clusters, reports) {
  const named = (test) => clusters.filter((name) => reports.has(name) && test(reports.get(name).overview));
  const deleted = named((overview) => overview?.status.mass_deletions?.length);
  const checked = checkedText([...reports.values()].map((report) => report.overview), Date.now());
  const deletions = deleted.length > 0 ? `Mass deletion in ${deleted.join(', ')}. ` : '';
  for (const state of ['risk', 'unknown', 'unasked']) {
    const [tone, , title] = STATES[state];
    const names = named((overview) => stateOf(overview) === state);
    if (names.length === 0) continue;
    return headline(tone, names.length === 1 ? title(names[0], 'is') : title(`${names.length} of ${plural(clusters.length, 'cluster')}`, 'are'), deletions + checked);
  }
  if (reports.size < clusters.length) return headline('plain', 'Checking…', `${reports.size} of ${plural(clusters.length, 'cluster')} checked.`);
  const all = clusters.length === 1 ? `${clusters[0]} is protected` : `All ${clusters.length} clusters are protected`;
  return deletions ? headline('warn', deletions.slice(0, -2), `${all}. ${checked}`) : headline('good', all, checked);
}

const urgency = ({overview}) => (overview?.status.protected ? Math.min(1, overview.status.mass_deletions.length) : 2);

export function fleetPage({root, signal, clusters}) {
  const reports = new Map();
  const top = h('div', verdict(clusters, reports));
  const cards = clusters.map((name) => h('section.card.stack', {'aria-label': name}, h('h2', name), loading()));
  fill(root, top, cards);
  let ordered = false;

  const update = (i, report) => {
    reports.set(clusters[i], report);
    fill(top, verdict(clusters, reports));
    refill(cards[i], cardContent(clusters[i], report));
    if (ordered || reports.size < clusters.length) return;
    // What needs attention comes first. Only once: cards must not move under the pointer.
    ordered = true;
    root.append(...[...clusters.keys()].sort((a, b) => urgency(reports.get(clusters[b])) - urgency(reports.get(clusters[a]))).map((at) => cards[at]));
  };

  clusters.forEach((name, i) => keepCurrent(signal, () => get(`clusters/${name}/overview`, {}, signal), ({value, error}) => update(i, {overview: value?.result, error})));
}
