// Line charts. The SVG is stretched to fit, and the labels are HTML, so text has the same size at any width.
import { card } from "./components.js";
import { h, patch } from "./dom.js";
import { clock, roundUp } from "./format.js";

/** @typedef {{name: string, tone: string, value: (point: Point) => number | null}} Series */
/** @typedef {Activity & {from: number, to: number}} Period */

/** Splits a series where samples are missing, so that an outage shows as a gap. @param {Period} period @param {Series} series */
function segments(period, series) {
  /** @type {[time: number, value: number][][]} */
  const result = [];
  let previous = -Infinity;
  for (const point of period.points) {
    const [at, value] = [Date.parse(point.at), series.value(point)];
    if (value === null) continue;
    if (at - previous > 2500 * period.step_seconds) result.push([]);
    result.at(-1)?.push([at, value]);
    previous = at;
  }
  return result;
}

/** @param {string} title @param {Period} period @param {(value: number) => string} format @param {Series[]} series */
export function chart(title, period, format, series) {
  const { points, from, to } = period;
  const values = series.flatMap(({ value }) => points.flatMap((point) => value(point) ?? []));
  const peak = Math.max(0, ...values);
  const top = 2 * roundUp(Math.max(peak / 2, 1));
  const x = (/** @type {number} */ at) => Math.max(0, (100 * (at - from)) / (to - from));

  const paths = series.map((one) =>
    segments(period, one).map((segment) => {
      const line = `M${segment.map(([at, value]) => [x(at), 100 - (100 * value) / top]).join("L")}h0`;
      const area = `${line}V100H${x(segment[0][0])}Z`;
      return [
        h("path.area", { class: one.tone, d: area }),
        h("path.line", { class: `${one.tone} ${segment.length > 1 ? "" : "dot"}`, d: line }),
      ];
    }),
  );

  const readout = (/** @type {Point | undefined} */ point) =>
    series.map(({ name, tone, value }) => {
      const number = point && value(point);
      return h("span", { class: tone }, h("i.swatch"), name, h("b", {}, number == null ? "–" : format(number)));
    });

  /** @param {PointerEvent} event */
  function hover(event) {
    const layer = /** @type {HTMLElement} */ (event.currentTarget).children[1];
    if (event.type === "pointerleave" || !points.length) return patch(layer, null);
    const box = layer.getBoundingClientRect();
    const distance = (/** @type {Point} */ point) =>
      Math.abs(x(Date.parse(point.at)) - (100 * (event.clientX - box.x)) / box.width);
    const point = points.reduce((a, b) => (distance(a) < distance(b) ? a : b));
    const at = Date.parse(point.at);
    patch(
      layer,
      h(
        "div.cursor",
        { style: `left:${x(at)}%` },
        h("div.legend.tooltip", { class: x(at) > 50 && "left" }, clock(at), readout(point)),
      ),
    );
  }

  const plot = h(
    "div.plot",
    { onpointermove: hover, onpointerleave: hover },
    h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, paths),
    h("div", { "data-keep": true }),
    !values.length && h("p", {}, "No data in this period"),
  );
  const figure = h(
    "div.chart",
    { role: "img", "aria-label": values.length ? `${title}, peak ${format(peak)}` : `${title}, no data` },
    h(
      "div.y-axis",
      {},
      [top, top / 2, 0].map((value) => h("span", {}, format(value))),
    ),
    plot,
    h(
      "div.x-axis",
      {},
      [from, (from + to) / 2, to].map((at) => h("span", {}, clock(at))),
    ),
  );
  return card(title, figure, h("div.legend", {}, readout(points.findLast((point) => series[0].value(point) !== null))));
}
