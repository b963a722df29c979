// Where one can go, and which brokers are looked at.

import * as api from './api.js';
import { show } from './dom.js';
import { choice } from './form.js';
import * as frame from './frame.js';
import { loading } from './parts.js';
import * as pulse from './pulse.js';
import { Visit, address, to } from './visit.js';
import * as who from './who.js';
import audit from './pages/audit.js';
import broadcasts from './pages/broadcasts.js';
import brokers from './pages/brokers.js';
import claims from './pages/claims.js';
import consumers from './pages/consumers.js';
import counters from './pages/counters.js';
import events from './pages/events.js';
import groups from './pages/groups.js';
import keys from './pages/keys.js';
import leases from './pages/leases.js';
import load from './pages/load.js';
import map from './pages/map.js';
import moves from './pages/moves.js';
import overview from './pages/overview.js';
import restarts from './pages/restarts.js';
import routes from './pages/routes.js';
import services from './pages/services.js';
import settings from './pages/settings.js';
import shards from './pages/shards.js';
import users from './pages/users.js';

/** Every page by the name in its address, in the parts of the menu. */
const MENU = [
    ['', { overview }],
    ['Placement', { map, brokers, load, groups, shards, consumers, moves, restarts, broadcasts, settings }],
    ['Coordination', { services, ...claims, counters }],
    ['Data', { keys, leases }],
    ['Administration', { users, audit, events, routes }],
];
const PAGES = Object.assign({}, ...MENU.map(([, pages]) => pages));

let visit = null;
let clusters = [];
/** Counts the ways to a page, so that of two that overlap only the last arrives. */
let trips = 0;

function draw() {
    frame.drawTop();
    frame.drawMenu(
        MENU,
        address().name,
        who.badge(() => welcome()),
    );
}

/** Which brokers there are, and whether access is restricted. */
async function learn() {
    const [access, told] = await Promise.allSettled([api.getLastKnown('/v1/access'), api.getLastKnown('/v1/clusters')]);
    if (access.value) who.learn(access.value.restricted, Boolean(told.value) || told.reason.status === 403);
    clusters = told.value?.clusters ?? clusters;
    draw();
    drawTools();
}

/** The choice of brokers, where a page is about brokers. */
function drawTools() {
    const { name, values } = address();
    const go = (cluster) => {
        location.hash = `#/${name}${api.query({ cluster })}`;
    };
    const all = new Set([...clusters.map(({ cluster }) => cluster), values.cluster].filter(Boolean));
    const names = [...all].map((cluster) => [cluster, cluster]);
    const isWanted = PAGES[name]?.ofBrokers && names.length > 0;
    show(frame.tools, isWanted && choice('Cluster', names, values.cluster ?? names[0][0], go));
}

/** Writes the default cluster into an address that lacks one, so that its history entry and its links keep that one. */
function pinCluster() {
    const { name, values } = address();
    if (!PAGES[name]?.ofBrokers || values.cluster || clusters.length === 0) return;
    history.replaceState(null, '', to(name, { ...values, cluster: clusters[0].cluster }));
}

async function travel() {
    trips += 1;
    const trip = trips;
    const page = PAGES[address().name];
    if (!page) {
        location.replace(to('overview'));
        return;
    }
    visit?.leave();
    // While the next one is on its way, nobody is on any page.
    visit = null;
    frame.open(false);
    document.title = `${page.title} – Placement center`;
    show(frame.title, page.title);
    draw();
    frame.place.replaceChildren(loading());
    // Without a majority, that takes seconds. Only pages about brokers cannot do without.
    const learning = learn();
    if (page.ofBrokers) await learning;
    // Somebody may have gone on meanwhile.
    if (trip !== trips) return;
    pinCluster();
    draw();
    drawTools();
    visit = new Visit(page, frame.place, address().values);
    visit.stay();
}

/** Has somebody sign in, and shows what that user may see. */
async function welcome(reason) {
    const before = api.user();
    if (!(await who.signIn(reason))) return;
    await pulse.look();
    // Whoever comes back goes on where they were: a question may be open, with much written in it.
    if (visit && api.user() === before) await Promise.all([learn(), visit.refresh()]);
    else await travel();
}

frame.build();
document.addEventListener('who', (event) => welcome(event.detail));
window.addEventListener('hashchange', async () => {
    pinCluster();
    const { name, values } = address();
    if (visit?.isAt(PAGES[name], values)) {
        const before = frame.about();
        await visit.follow(values);
        frame.reveal(before);
        return;
    }
    await travel();
    frame.title.focus();
});
let wasSilent = false;
pulse.subscribe(() => {
    // The page's own request may hang for longer.
    if (wasSilent !== pulse.isSilent()) visit?.draw();
    wasSilent = pulse.isSilent();
    if (pulse.trouble?.asksWho) welcome(pulse.trouble);
    draw();
});
travel();
pulse.start();
