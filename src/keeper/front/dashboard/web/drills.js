// Drills: the RTO over time, and each report.
import {chart, colour} from './charts.js';
import {badge, command, facts, fill, h, headline, link, notice, show, table, warnings} from './dom.js';
import {parseTime, spanText, timeText} from './format.js';
import {keepPage} from './live.js';

const RPOS_MAX = 50;

export const outcome = (passed) => (passed ? badge('good', '✓ Passed') : badge('bad', '! Failed'));
export const phasesTable = (label, column, phases) => table(label, [`${column}.phase`, 'Result.narrow', 'Time.number.narrow', 'Details.wide'],
  phases.map((phase) => [phase.name, outcome(phase.passed), spanText(phase.seconds), phase.text]));

function reportContent({result: report}) {
  return [
    h('.row', h('h2', `Report of ${timeText(parseTime(report.began))}`), outcome(report.passed)),
    report.findings.length > 0 && notice('bad', h('p', `Findings: ${report.findings.join(', ')}`)),
    facts(['RTO', report.passed ? spanText(report.rto_seconds) : 'Unknown'], ['RPO', spanText(report.rpo_seconds)], ['Revision', report.revision]),
    phasesTable('Phases', 'Phase', report.phases),
  ];
}

// Only a drill's report has its RPO. They are read one at a time.
async function fillRpos(api, signal, cells) {
  for (const [drill, cell] of [...cells].filter(([one]) => !one.pruned).slice(0, RPOS_MAX)) {
    if (signal.aborted) return;
    fill(cell, await api('drill', {report: drill.report}).then(({result}) => spanText(result.rpo_seconds), () => 'Unknown'));
  }
}

function drawDrills({root, cluster, api, parameters}, {result: drills, warnings: texts, commands}, signal) {
  const run = command(commands.drill);
  if (drills.length === 0) {
    fill(root, headline('warn', texts.length > 0 ? `The drills of ${cluster} are unknown` : `${cluster} has had no drill`,
      'A drill restores the newest backup in isolation, starts a server on it and measures the time.'),
      warnings(texts), h('section.card.stack.tight', h('h3', 'Run one now'), run));
    return;
  }

  drills.sort((a, b) => parseTime(a.began) - parseTime(b.began));
  const last = drills.at(-1);
  const passed = drills.filter((drill) => drill.result === 'passed');
  const element = passed.length > 1 && h('.chart', {role: 'img', 'aria-label': 'RTO of the drills that passed; the table below has the figures'});
  const report = h('section.card.stack');
  const rpos = new Map([...drills].reverse().map((drill) => [drill, h('span', '–')]));
  fill(root,
    last.result === 'passed' ? headline('good', `The last drill restored ${cluster} in ${spanText(last.rto_seconds)}`, `${timeText(parseTime(last.began))} UTC.`)
      : headline('bad', `The last drill of ${cluster} failed`, `${timeText(parseTime(last.began))} UTC. A real restore may fail too.`),
    warnings(texts),
    element && !parameters.report && h('section.card.stack', h('h2', 'RTO over time'), element),
    report,
    h('section.card.stack', h('h2', 'All drills'),
      table('Drills', ['Report', 'Result', 'RTO.number', 'RPO.number', 'Revision.number'], [...rpos].map(([drill, rpo]) => [
        drill.pruned ? [timeText(parseTime(drill.began)), h('span.muted', ' (pruned)')] : h('a', {href: link(cluster, 'drills', {report: drill.report})}, timeText(parseTime(drill.began))),
        outcome(drill.result === 'passed'), drill.result === 'passed' ? spanText(drill.rto_seconds) : '–', rpo, drill.revision])),
      h('.stack.tight', h('h3', 'Run one now'), run)));
  if (element?.isConnected) {
    chart(element, passed.map((drill) => [new Date(drill.began), drill.rto_seconds]), signal, {
      yLabel: (seconds) => `${+seconds.toPrecision(3)} s`, colors: [colour('accent')], strokeWidth: 2, drawPoints: true, pointSize: 3.5, xRangePad: 16});
  }
  const chosen = drills.find((drill) => drill.report === parameters.report) ?? last;
  show(report, async () => (chosen.pruned ? h('p.muted', 'The report of this drill was pruned.') : reportContent(await api('drill', {report: chosen.report}))));
  fillRpos(api, signal, rpos);
}

export const drillsPage = (page) => keepPage(page, async () => {
  const [drills, timeline] = await Promise.all([page.api('drills'), page.api('timeline')]);
  return {...drills, commands: timeline.result.commands};
}, (loaded, signal) => drawDrills(page, loaded, signal));
