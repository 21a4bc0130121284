package store

// ScriptsLevel is the engine.FormatLevel from which a cluster replicates loaded scripts and obeys Request.Atomic.
const ScriptsLevel = 5

// ScriptCache holds the scripts that one node of a cluster can run. A sha is the SHA-1 of a script's text, in
// lower-case hex. The methods are called under the apply lock and must be quick.
type ScriptCache interface {
	Pin(sha, text string) // the cluster has committed a SCRIPT LOAD
	Flush()               // the cluster has committed a SCRIPT FLUSH
	Has(sha string) bool  // also true for a script that only this node has cached
}

// ScriptOp is a subcommand of SCRIPT that the leader of a cluster runs. The values are part of the node protocol.
type ScriptOp string

// The result of each has one byte, 1 or 0, per argument; that of ScriptFlush has one byte.
const (
	ScriptLoad   ScriptOp = "LOAD"   // of texts that compile; 0: there is no room
	ScriptExists ScriptOp = "EXISTS" // of shas
	ScriptFlush  ScriptOp = "FLUSH"
)
