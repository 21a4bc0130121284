package engine

// EncodingVersion is the former name of [FormatLevel].
//
// Deprecated: Use FormatLevel.
const EncodingVersion = FormatLevel

// Settle counts the decisions since Begin.
//
// Deprecated: Use [Overlay.AddCounts].
func (o *Overlay) Settle() { o.AddCounts() }
