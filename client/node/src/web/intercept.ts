/** Calls `before` with the arguments of each call of a method. */
export function intercept<Method extends string>(object: Record<Method, (...args: never[]) => unknown>, method: Method, before: (...args: unknown[]) => void): void {
  const original = object[method];
  object[method] = function (this: unknown, ...args) {
    before(...args);
    return original.apply(this, args);
  };
}
