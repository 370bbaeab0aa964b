// Past runs of `recover`, and each report.
import {badge, command, facts, fill, h, headline, link, sentence, table, warnings} from './dom.js';
import {outcome, phasesTable} from './drills.js';
import {parseTime, spanText, timeText} from './format.js';
import {keepPage} from './live.js';

const ACTIONS = {check: 'Check', repair: 'Repair', restore: 'Restore', rollback: 'Rollback'};
const TREATMENTS = {keep: 'Kept', start: 'Started', restore: 'Restored', replace: 'Replaced', promote: 'Promoted'};

const action = (report) => ACTIONS[report.action] ?? report.action;
const began = (report) => timeText(parseTime(report.began));
const rto = (report) => (report.passed && report.action !== 'check' ? spanText(report.rto_seconds) : '–');

// Without a loss, `rpo_seconds` is only the length of the outage.
const NO_LOSS = {none: 'No loss', none_known: 'No known loss'};
const rpo = (report) => (report.rpo_seconds === undefined ? '–' : NO_LOSS[report.loss] ?? spanText(report.rpo_seconds));

function reportCard(report) {
  const restored = report.revision !== undefined;
  return h('section.card.stack',
    h('.row', h('h2', `${action(report)} of ${began(report)}`), outcome(report.passed)),
    report.action !== 'check' && facts(['RTO', rto(report), report.passed && `${spanText(report.kubelet_seconds)} of it for stops and starts`],
      ...(restored ? [['RPO', rpo(report), !NO_LOSS[report.loss] && 'at most'], ['Revision', report.revision, `of ${report.source}`]] : [])),
    report.lost && h('p', sentence(`Lost: ${report.lost}`)),
    report.action !== 'check' && table('Members', ['Member', 'Host', 'Outcome', 'Found.wide'], report.members.map((member) => [
      h('span.what', member.name), member.host, badge('plain', TREATMENTS[member.treatment] ?? member.treatment), member.found])),
    report.steps.length > 0 && phasesTable('Steps', 'Step', report.steps),
    phasesTable('Checks', 'Check', report.checks));
}

function drawRecoveries({root, cluster, parameters}, {result: {reports, commands}, warnings: texts}) {
  const check = h('.stack.tight', h('h3', 'Check the members and Kubernetes now'), command(commands.check));
  if (reports.length === 0) {
    fill(root, headline(null, texts.length > 0 ? `The recoveries of ${cluster} are unknown` : `The stores record no recovery of ${cluster}`, 'Each recovery and each check leaves a report here.'), warnings(texts), h('section.card', check));
    return;
  }
  const [last] = reports;
  const chosen = reports.find((report) => report.token === parameters.report) ?? last;
  fill(root,
    headline(last.passed ? 'good' : 'bad', `The last completed ${action(last).toLowerCase()} of ${cluster} ${last.passed ? 'passed its checks' : 'failed a check'}`, `${began(last)} UTC, by ${last.by}.`),
    warnings(texts), reportCard(chosen),
    h('section.card.stack', h('h2', 'Recoveries and checks'),
      table('Recoveries and checks', ['Report', 'Kind', 'Result', 'RTO.number', 'RPO at most.number', 'By.wide'], reports.map((report) => [
        h('a', {href: link(cluster, 'recoveries', {report: report.token})}, began(report)), action(report), outcome(report.passed), rto(report), rpo(report), report.by])),
      check));
}

export const recoveriesPage = (page) => keepPage(page, () => page.api('recoveries'), (loaded) => drawRecoveries(page, loaded));
