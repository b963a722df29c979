// Small charts of the last hour: one line for each member, drawn by hand so that nothing has to be fetched.

import { h, svg } from './dom.js';

const WIDTH = 300;
const HEIGHT = 72;
/** Room above the highest value. */
const HEADROOM = 1.1;

/**
 * A figure with a title, the newest values, and lines. Each line is `{ name, values }`, its values as many as those of
 * the others, null where nothing is known. `least` is the smallest top of the scale, so that noise looks small. `at` is the
 * value that somebody looks at, null for the newest; `look` is told of another.
 * A line that `isStale` has no newest value.
 */
export function chart({ title, hint, lines, format, least, span, times, at, look }) {
    const known = lines.flatMap((line) => line.values).filter((value) => value !== null);
    const top = Math.max(least, ...known) * HEADROOM;
    const xs = times.map((time) => ((time - times[0]) / (times.at(-1) - times[0] || 1)) * WIDTH);
    const latest = lines.map(({ name, values, isStale }) => ({
        name,
        value: at === null && !isStale ? values.findLast((value) => value !== null) : values.at(at ?? -1),
    }));
    const point = ({ offsetX, currentTarget }) => {
        const distances = xs.map((x) => Math.abs(x - (offsetX / currentTarget.clientWidth) * WIDTH));
        look(distances.indexOf(Math.min(...distances)));
    };
    const spoken = latest.map(({ name, value }) => `${name} ${format(value ?? null)}`).join(', ');
    return h(
        'figure',
        { class: 'chart', 'data-key': title },
        h('figcaption', { title: hint }, title),
        h(
            'div',
            { class: 'plot', onpointermove: point, onpointerleave: () => look(null) },
            svg(
                'svg',
                {
                    viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
                    preserveAspectRatio: 'none',
                    role: 'img',
                    'aria-label': `${title}: ${spoken}`,
                },
                [0.5, 1].map((part) => rule(part)),
                at !== null && svg('line', { class: 'now', x1: xs[at], x2: xs[at], y1: 0, y2: HEIGHT }),
                lines.map((line, index) =>
                    svg('path', { class: `line line-${index % 6}`, d: trace(line.values, xs, top) }),
                ),
            ),
            h('span', { class: 'scale', 'aria-hidden': 'true' }, format(top / HEADROOM)),
            span && h('span', { class: 'since', 'aria-hidden': 'true' }, span),
        ),
        h(
            'ul',
            { class: 'legend', 'aria-hidden': 'true' },
            latest.map(({ name, value }, index) =>
                h(
                    'li',
                    null,
                    h('i', { class: `swatch line-${index % 6}` }),
                    h('span', { class: 'who' }, name),
                    h('b', null, format(value ?? null)),
                ),
            ),
        ),
    );
}

function rule(part) {
    const y = HEIGHT - (HEIGHT / HEADROOM) * part;
    return svg('line', { class: 'rule', x1: 0, x2: WIDTH, y1: y, y2: y });
}

/** The path through the values; it is interrupted where one is missing. `h0` makes a lone value a dot. */
function trace(values, xs, top) {
    let drawn = false;
    return values
        .map((value, index) => {
            if (value === null) {
                drawn = false;
                return '';
            }
            const command = drawn ? 'L' : 'M';
            drawn = true;
            return `${command}${xs[index].toFixed(1)} ${(HEIGHT - (value / top) * HEIGHT).toFixed(1)}h0`;
        })
        .join('');
}
