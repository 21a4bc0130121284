/** Calls `before` with the arguments of each call of a method, if the object has that method. */
export function intercept<Method extends string>(object: Record<Method, (...args: never[]) => unknown>, method: Method, before: (...args: unknown[]) => void): void {
  const original = object[method];
  if (typeof original !== "function") return;
  object[method] = function (this: unknown, ...args) {
    before(...args);
    return original.apply(this, args);
  };
}
