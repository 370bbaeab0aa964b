// Two cards of the overview: the members, and the keeper's jobs.
import {warningsBanner} from './banners.js';
import {badge, failure, h, loading, refill, sentence, table} from './dom.js';
import {agoText, countText, parseTime, roughText, sizeText, timeText} from './format.js';
import {keepCurrent} from './live.js';

const HEALTH = {healthy: ['good', '✓ Healthy'], unhealthy: ['bad', '! Unhealthy'], unreachable: ['bad', '! Unreachable'], unknown: ['plain', 'Unknown']};
const RESULTS = {ok: ['good', '✓ OK'], failed: ['bad', '! Failed'], overdue: ['warn', 'Overdue'], running: ['plain', 'Running'], never: ['warn', 'Not yet'],
  off: ['plain', 'Off'], unknown: ['plain', 'Unknown']};

const capitalised = (word) => word[0].toUpperCase() + word.slice(1);

function keepCard({signal, api}, card, title, resource, content) {
  const put = (...body) => refill(card, h('h2', title), body);
  put(loading());
  keepCurrent(signal, () => api(resource), ({value, error}) => put(error ? failure(error) : [warningsBanner(value.warnings), content(value.result)]));
}

function serverText({server, version, engram_version: own}) {
  if (server) return `${server} ${own ?? version}`;
  return version ? h('span', {title: 'Its metrics cannot be read, so it may be Engram or etcd'}, `API ${version}`) : '–';
}

function membersContent({confirmed, members}) {
  if (members.length === 0) return h('p.muted', 'No member responds, and the backups record none.');
  const called = members.some((member) => member.health !== 'unknown');
  return [
    table('Members', ['Member', 'Health', 'Role', 'Size.number', 'Revision.number', 'Server', 'Note.wide'], members.map((member) => [
      h('span.what', {title: `ID ${member.id}`}, member.name || member.id), badge(...HEALTH[member.health]),
      member.role === 'leader' ? h('span.what', 'Leader') : capitalised(member.role),
      member.db_bytes === undefined ? '–' : sizeText(member.db_bytes), member.revision === undefined ? '–' : countText(member.revision), serverText(member),
      member.problem ? sentence(member.problem) : h('span.muted', member.client_urls.join(', '))])),
    !confirmed && h('p.small.muted', called ? 'No quorum confirms this list. It is the one that the backups record.'
      : 'This is the list that the backups record. The members were not called.'),
  ];
}

function jobsContent({now, jobs}) {
  const next = (job) => {
    const wait = parseTime(job.next) - parseTime(now);
    return !job.next ? '' : wait > 0 ? `in ${roughText(wait)}` : 'due';
  };
  return table('Jobs', ['Job', 'Result', 'Last', 'Next', 'Note.wide'], jobs.map((job) => [
    h('span.what', capitalised(job.name)), badge(...RESULTS[job.result]),
    job.last ? h('time', {datetime: job.last, title: timeText(parseTime(job.last))}, agoText(parseTime(job.last), parseTime(now))) : '',
    next(job), job.note && sentence(job.note)]));
}

export const showMembers = (page, card) => keepCard(page, card, 'Members', 'members', membersContent);
export const showJobs = (page, card) => keepCard(page, card, 'Jobs', 'jobs', jobsContent);
