package engine

// EncodingVersion is the former name of [FormatLevel].
//
// Deprecated: Use FormatLevel.
const EncodingVersion = FormatLevel

// Settle counts the decisions since Begin.
//
// Deprecated: Use [Overlay.AddCounts].
func (o *Overlay) Settle() { o.AddCounts() }

// These APIs of version 0.1 in packages engine, limit and store have no compatibility alias. A program must change
// them as follows:
//
//   - Tx.Refund(key, units) → Tx.Refund(key, units, limit.Taken{})
//   - BucketLimit.Refund, WindowLimit.RefundFixed, RefundSliding, RefundLog → pass limit.Taken{} before the time
//   - the limit.Kind in the callback of Tx.Scan → the type's name, a string
//   - the fields limit.Value.Log, Leases → read Log(), Leases(); write Object
//   - Leases.CopyTo(*Leases) → takes a limit.Object; calls are unchanged
//   - limit.ValueFormat → engine.FormatLevel: values have more than one format
//   - Execute of store.Executor and command.Executor → also returns how many requests ran; command.Executor needs a
//     Table
//   - your own store.Store → add Update
