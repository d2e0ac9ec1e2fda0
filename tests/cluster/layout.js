// Lists what is wrong with a page's layout: text that overlaps other text or is cut off, and a page that is wider than its window.
(() => {
  const TOLERANCE_PX = 2;
  const problems = [];
  const width = document.documentElement.clientWidth;
  if (document.documentElement.scrollWidth > width + TOLERANCE_PX) {
    problems.push(`the page is ${document.documentElement.scrollWidth} px wide in a window of ${width} px`);
  }

  const contains = (outer, inner) =>
    inner.left >= outer.left - TOLERANCE_PX && inner.right <= outer.right + TOLERANCE_PX &&
    inner.top >= outer.top - TOLERANCE_PX && inner.bottom <= outer.bottom + TOLERANCE_PX;

  // A line's box is taller than its letters, and the boxes of neighbouring lines may touch.
  const letters = ({ left, right, top, bottom, height }) => ({ left, right, top: top + height / 5, bottom: bottom - height / 5 });

  // "shown", "cut off", "scrolled away" in a box that the reader can scroll, or "on hover". A bar of a chart hides the words that
  // don't fit into it below its edge, and has them in its title.
  function visibility(element, box) {
    for (let ancestor = element; ancestor && ancestor !== document.body; ancestor = ancestor.parentElement) {
      const { overflowX, overflowY } = getComputedStyle(ancestor);
      if ((overflowX === "visible" && overflowY === "visible") || contains(ancestor.getBoundingClientRect(), box)) continue;
      if (ancestor.title && box.top >= ancestor.getBoundingClientRect().bottom) return "on hover";
      return /auto|scroll/.test(overflowX + overflowY) ? "scrolled away" : "cut off";
    }
    return box.left + scrollX < -TOLERANCE_PX || box.right + scrollX > width + TOLERANCE_PX ? "cut off" : "shown";
  }

  const lines = [];
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    const text = node.data.trim().slice(0, 40);
    if (!text || !node.parentElement.checkVisibility({ visibilityProperty: true, opacityProperty: true })) continue;
    const range = document.createRange();
    range.selectNodeContents(node);
    for (const rectangle of range.getClientRects()) {
      if (rectangle.width < 1 || rectangle.height < 1) continue;
      const box = letters(rectangle);
      const state = visibility(node.parentElement, box);
      if (state === "cut off") problems.push(`"${text}" is cut off`);
      if (state === "shown") lines.push({ node, text, ...box });
    }
  }

  lines.sort((a, b) => a.top - b.top);
  lines.forEach((a, index) => {
    for (let next = index + 1; next < lines.length && lines[next].top < a.bottom - 1; next++) {
      const b = lines[next];
      if (a.node !== b.node && Math.min(a.right, b.right) - Math.max(a.left, b.left) > TOLERANCE_PX) {
        problems.push(`"${a.text}" overlaps "${b.text}"`);
      }
    }
  });
  return [...new Set(problems)];
})();
