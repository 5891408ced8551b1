// The tests get this file first. Debian 12 and Ubuntu 24.04 have Node.js 18, which lacks four methods of ES2023 that browsers have.
const changes = {
  toSorted: (copy, compare) => copy.sort(compare),
  toReversed: (copy) => copy.reverse(),
  toSpliced: (copy, ...args) => copy.splice(...args),
  with: (copy, index, value) => copy.splice(index, 1, value),
};

for (const [name, change] of Object.entries(changes)) {
  if (name in Array.prototype) continue;
  Object.defineProperty(Array.prototype, name, {
    value(...args) {
      const copy = [...this];
      change(copy, ...args);
      return copy;
    },
  });
}
