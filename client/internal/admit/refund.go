package admit

// Refund holds the method expression (*client.Client).refundOrQueue, in the same way as Func. Its type is
//
//	func(c *client.Client, ctx context.Context, policy, key string, units int64, of *client.Result)
//
// policy has no tier, so the counter's key is policy:key. The method logs its own failures.
var Refund any
