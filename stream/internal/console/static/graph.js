// Zooms the topology diagram. When it isn't zoomed, the style sheet fits the diagram to the screen.
//
// Live updates overwrite the diagram's attributes, so its width is kept in a CSS variable on the root element.
const root = document.documentElement;
const largest = 2;
let fitted; // the scale before the zoom began

function fit() {
  root.classList.remove("zoomed");
}

// zoom scales the diagram by factor around a point on the screen, which defaults to the center.
function zoom(factor, point) {
  const canvas = document.querySelector(".canvas"), graph = canvas?.querySelector(".graph");
  if (!graph) return;
  const before = graph.getScreenCTM(), frame = canvas.getBoundingClientRect();
  if (!root.classList.contains("zoomed")) fitted = before.a;
  const scale = Math.min(before.a * factor, largest);
  if (scale <= fitted * 1.001) return fit();
  point ??= new DOMPoint(frame.x + frame.width / 2, frame.y + frame.height / 2);
  const place = point.matrixTransform(before.inverse());
  root.style.setProperty("--graph-width", `${scale * graph.viewBox.baseVal.width}px`);
  root.classList.add("zoomed");
  const moved = place.matrixTransform(graph.getScreenCTM());
  canvas.scrollBy(moved.x - point.x, moved.y - point.y);
}

document.addEventListener("click", ({target}) => {
  const factor = target.closest("[data-zoom]")?.dataset.zoom;
  if (factor === "fit") fit();
  else if (factor) zoom(Number(factor));
});

// A touchpad reports a pinch as a wheel event with ctrlKey set.
document.addEventListener("wheel", event => {
  if (!event.ctrlKey || !event.target.closest(".canvas")) return;
  event.preventDefault();
  zoom(Math.exp(-Math.max(-25, Math.min(25, event.deltaY)) / 100), new DOMPoint(event.clientX, event.clientY));
}, {passive: false});

let spread; // the distance between two fingers
function pinch(event) {
  if (event.touches.length !== 2 || !event.target.closest(".canvas")) return;
  const [a, b] = event.touches, now = Math.hypot(a.clientX - b.clientX, a.clientY - b.clientY);
  if (event.cancelable) event.preventDefault();
  if (event.type === "touchmove" && spread) zoom(now / spread, new DOMPoint((a.clientX + b.clientX) / 2, (a.clientY + b.clientY) / 2));
  spread = now;
}
document.addEventListener("touchstart", pinch, {passive: false});
document.addEventListener("touchmove", pinch, {passive: false});
