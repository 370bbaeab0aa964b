// The first page: whether all is well, and a card for each cluster.
import {get, pause} from './api.js';
import {alarmsAndRisks} from './banners.js';
import {badge, facts, fill, h, headline, link, loading, notice, refill, sentence, swatch} from './dom.js';
import {MINUTE, agoText, parseTime, plural, roughText, spanText, timeText} from './format.js';

const REFRESH_EVERY = 10e3;
const RESPONSE_WITHIN = 30e3;
const DAY_STATES = {continuous: 'Every change', gap: 'Has a gap', snapshots: 'Snapshots only', none: 'No backups'};

export function overviewFacts(overview) {
  const now = parseTime(overview.now);
  const {status, last_drill: drill, last_snapshot: last, next_snapshot: next, stores} = overview;
  const untilNext = next && parseTime(next) - now;
  const faulty = stores.filter((store) => store.state !== 'ok');
  return facts(
    ['RPO now', status.rpo_seconds === undefined ? 'Unknown' : spanText(status.rpo_seconds), 'would be lost'],
    ['RTO at last drill', !drill ? 'No drill yet' : drill.passed ? spanText(drill.rto_seconds) : 'Failed', drill && agoText(parseTime(drill.began), now)],
    ['Next snapshot', !next ? 'Unknown' : untilNext > 0 ? `in ${roughText(untilNext)}` : untilNext > -5 * MINUTE ? 'Due now' : 'Overdue',
      last && `last one ${agoText(parseTime(last), now)}`],
    ['Stores', `${stores.length - faulty.length} of ${stores.length} ok`, stores.map((store) => `${store.name} ${store.state}`).join(' · ')]);
}

function dayStrip(days) {
  const describe = (day) => `${day.date}: ${DAY_STATES[day.state].toLowerCase()}`;
  const present = Object.entries(DAY_STATES).filter(([state]) => days.some((day) => day.state === state));
  return h('.stack.tight',
    h('ol.days', {'aria-label': 'What can be restored of the last 30 days'},
      days.map((day) => h(`li.${day.state}`, {title: describe(day)}, h('span.hidden-text', describe(day))))),
    h('.row.spread.small.muted', 'Last 30 days', h('.legend', present.map(([state, text]) => swatch(state, text)))));
}

function cardContent(cluster, {overview, error}) {
  const state = error ? badge('bad', 'Unknown') : overview.status.protected ? badge('good', '✓ Protected') : badge('bad', '! At risk');
  return [
    h('.row.spread', h('.row', h('h2', h('a', {href: link(cluster)}, cluster)), state),
      h('.row.small', h('a', {href: link(cluster)}, 'Overview'), h('a', {href: link(cluster, 'changes')}, 'Changes'))),
    error ? notice('bad', h('p', sentence(error.message))) : [alarmsAndRisks(cluster, overview), overviewFacts(overview), dayStrip(overview.days)],
  ];
}

// What is not known yet, or no longer, is never called protected.
function verdict(clusters, reports) {
  const named = (test) => clusters.filter((name) => reports.has(name) && test(reports.get(name)));
  const atRisk = named((report) => report.error || !report.overview.status.protected);
  const deleted = named((report) => report.overview?.status.mass_deletions?.length);
  const checked = `Checked ${timeText(Date.now())} UTC.`;
  const deletions = deleted.length > 0 ? `Mass deletion in ${deleted.join(', ')}. ` : '';
  if (atRisk.length > 0) {
    const who = atRisk.length === 1 ? `${atRisk[0]} is` : `${atRisk.length} of ${plural(clusters.length, 'cluster')} are`;
    return headline('bad', `${who} at risk`, deletions + checked);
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

  clusters.forEach(async (name, i) => {
    while (!signal.aborted) {
      // An old verdict must not stay up while the keeper or a store hangs.
      const overdue = setTimeout(() => update(i, {error: new Error(`the keeper has not responded for ${RESPONSE_WITHIN / 1000} s`)}), RESPONSE_WITHIN);
      const report = await get(`clusters/${name}/overview`, {}, signal).then(({result}) => ({overview: result}), (error) => ({error}));
      clearTimeout(overdue);
      update(i, report);
      await pause(REFRESH_EVERY, signal);
    }
  });
}
