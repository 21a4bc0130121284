// Several copies of the package can share a limiter, as the bundles of Next.js do. A layer works on the limiter's internals, so it
// must come from the limiter's copy. The number in the shared names changes with the shape of Exchange, Dispatch or Verdict.
import { Limiter } from "../limiter.js";
import { MiddlewareLayer } from "./middleware.js";
import type { MiddlewareOptions } from "./options.js";

const LAYER_CLASS = Symbol.for("stint.MiddlewareLayer.1");
Object.defineProperty(Limiter.prototype, LAYER_CLASS, { value: MiddlewareLayer });

export function makeLayer<Request extends object>(options: MiddlewareOptions<Request>): MiddlewareLayer<Request> {
  const Layer = (options?.limiter as { [LAYER_CLASS]?: typeof MiddlewareLayer } | undefined)?.[LAYER_CLASS];
  if (!Layer) throw new TypeError("the option limiter must be a Limiter from the same release of the package as this middleware");
  return new Layer(options);
}
