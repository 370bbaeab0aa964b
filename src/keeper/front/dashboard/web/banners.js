// The banners of the overview. Each says in a few words what is wrong, and opens to the whole message and its command.
import {command, h, link, sentence} from './dom.js';
import {MINUTE, isoTime, parseTime} from './format.js';

const TITLES_MAX = 3;

const banner = (tone, title, action, ...body) =>
  h(`details.notice.banner.${tone}`, h('summary', h('span', title), h('span.action', action)), h('.stack.tight', body));

// `texts` are the keeper's warnings about one resource.
export const warningsBanner = (texts) => texts.length > 0 &&
  banner('warn.warnings', `The keeper reports ${texts.length === 1 ? 'a warning' : `${texts.length} warnings`}.`, 'Details', texts.map((text) => h('p', sentence(text))));

function risksBanner(risks) {
  const titles = [...new Set(risks.map((risk) => risk.title))];
  // Risks with the same remedy share its command.
  const byCommand = new Map();
  for (const risk of risks) byCommand.set(risk.command, [...(byCommand.get(risk.command) ?? []), risk]);
  return banner('bad', [titles.slice(0, TITLES_MAX).map((title) => `${title} `), titles.length > TITLES_MAX && `And ${titles.length - TITLES_MAX} more.`], 'What to do',
    [...byCommand].map(([remedy, alike]) => [
      alike.map((risk) => h('p', sentence(risk.text))),
      alike[0].command_title && h('h3', alike[0].command_title), remedy && command(remedy),
      alike[0].otherwise && [h('h3', 'Or accept it, if it was intended'), command(alike[0].otherwise)]]));
}

// `alarms` are newest first.
function deletionsBanner(cluster, alarms) {
  const changes = (alarm) => link(cluster, 'changes', {since: isoTime(parseTime(alarm.began) - 10 * MINUTE), until: isoTime(parseTime(alarm.ended) + 5 * MINUTE)});
  return banner('warn', [h('strong', 'Mass deletion: '), alarms[0].text, '.', alarms.length > 1 && ` And ${alarms.length - 1} before it.`], 'How to undo',
    alarms.map((alarm) => [h('p', alarms.length > 1 && `${alarm.text}. `, h('a', {href: changes(alarm)}, 'See what happened')), alarm.undo.map(command)]));
}

export function alarmsAndRisks(cluster, {status, risks, unknown}) {
  const alarms = [...status.mass_deletions ?? []].reverse();
  return [risks.length > 0 && risksBanner(risks), alarms.length > 0 && deletionsBanner(cluster, alarms),
    unknown.includes('mass_deletions') && h('p.small.muted', 'It is unknown whether there was a mass deletion.')];
}
