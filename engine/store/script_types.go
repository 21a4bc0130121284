package store

// ScriptCache holds the scripts that one node of a cluster can run. A sha is the SHA-1 of a script's text, in
// lower-case hex. The methods are called under the apply lock and must be quick.
type ScriptCache interface {
	Pin(sha, text string) // called for a committed SCRIPT LOAD, and for each script in a restored snapshot
	Flush()               // called for a committed SCRIPT FLUSH, including one learned from a snapshot
	Has(sha string) bool  // reports whether the script is cached on this node, replicated or not
}

// ScriptOp is a subcommand of SCRIPT that the leader of a cluster runs. The values are part of the node protocol.
type ScriptOp string

// ScriptLoad and ScriptExists return one byte, 1 or 0, per argument. ScriptFlush returns a single byte.
const (
	ScriptLoad   ScriptOp = "LOAD"   // takes script texts that compile; a result of 0 means that the script store is full
	ScriptExists ScriptOp = "EXISTS" // takes SHA-1 hashes
	ScriptFlush  ScriptOp = "FLUSH"
)
