package store

// Caller identifies the client that sent a request. It is set only for commands whose keys are not known until they
// run, such as scripts and SCAN.
type Caller struct {
	User, Addr string
	Rights     Rights // nil means unrestricted
}

// Rights are a Caller's ACL permissions. They are immutable.
type Rights interface {
	MayRead(key []byte) bool
	MayWrite(key []byte) bool
	// String returns the ACL rules, from which another node can rebuild the same Rights.
	String() string
}
