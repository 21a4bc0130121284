package policy

// Fail is the former name of [FailMode].
//
// Deprecated: Use FailMode.
type Fail = FailMode
