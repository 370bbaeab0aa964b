// Chooses the page from the address: #/ or #/CLUSTER/PAGE?PARAMETERS.
import {get} from './api.js';
import {backupsPage} from './backups.js';
import {changesPage} from './changes.js';
import {clusterPage} from './cluster.js';
import {failure, fill, h, link, loading} from './dom.js';
import {drillsPage} from './drills.js';
import {fleetPage} from './fleet.js';
import {objectPage} from './object.js';
import {recoveriesPage} from './recoveries.js';
import {searchPage} from './search.js';

const PAGES = new Map([
  ['', {title: 'Overview', render: clusterPage}],
  ['backups', {title: 'Backups', render: backupsPage}],
  ['changes', {title: 'Changes', render: changesPage}],
  ['object', {title: 'History', render: objectPage, tab: 'changes'}],
  ['search', {title: 'Search', render: searchPage}],
  ['drills', {title: 'Drills', render: drillsPage}],
  ['recoveries', {title: 'Recoveries', render: recoveriesPage}],
]);

const main = document.getElementById('page');
let clusters = null;
let selected = null;  // the cluster that the tabs lead to
let leaving = new AbortController();

function renderNav(tab) {
  const item = (href, text, current) => h('a', {href, 'aria-current': current && 'page'}, text);
  const picker = clusters.length > 1 && h('select', {'aria-label': 'Cluster', onchange: (event) => (location.hash = link(event.target.value, tab ?? ''))},
    clusters.map((name) => h('option', {value: name, selected: name === selected}, name)));
  const tabs = [...PAGES].filter(([, page]) => !page.tab).map(([name, page]) => item(link(selected, name), page.title, name === tab));
  fill(document.getElementById('nav'), item('#/', 'Fleet', tab === null), picker, tabs);
}

async function route() {
  leaving.abort();
  leaving = new AbortController();
  const {signal} = leaving;
  const [path, query = ''] = location.hash.slice(2).split(/\?(.*)/s);
  const [cluster, name = ''] = path.split('/');
  const root = h('.stack', loading());
  fill(main, root);
  try {
    clusters ??= (await get('clusters', {}, signal)).result.map((one) => one.name);
    const page = clusters.includes(cluster) && PAGES.get(name);
    selected = page ? cluster : selected ?? clusters[0];
    renderNav(page ? page.tab ?? name : null);
    document.title = `${page ? `${page.title} · ${cluster}` : 'Fleet'} · Engram Keeper`;
    if (cluster && !page) throw new Error('there is no such cluster or page');
    const api = (resource, parameters = {}) => get(`clusters/${cluster}/${resource}`, parameters, signal);
    (page ? page.render : fleetPage)({root, signal, clusters, cluster, api, parameters: Object.fromEntries(new URLSearchParams(query))});
  } catch (error) {
    if (error.name !== 'AbortError') fill(root, failure(error));
  }
}

addEventListener('hashchange', () => {
  main.focus({preventScroll: true});
  scrollTo(0, 0);
  route();
});
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', route);  // charts are painted
document.getElementById('skip').addEventListener('click', () => main.focus());
route();
