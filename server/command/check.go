package command

import "github.com/stint-dev/stint/server/internal/checkargs"

// CHECK never reaches a store. The node that receives it sends LIMITALL in its place and renders the reply (see
// ask.Asker.AskChecks), so its own --http-headers apply, and a leader or an upstream may be of a release without CHECK.
var checkCommands = []Command{{
	Name: "check", Group: "limits", Since: "0.4.0", Arity: -4,
	Flags: Write | DenyOOM | Fast, FirstKey: 2, LastKey: -2, Step: 3, // if there is no option
	Keys: func(args [][]byte) [][]byte {
		a, _ := checkargs.Split(args)
		return a.Column(1)
	},
	Policies: func(args [][]byte) [][]byte {
		a, _ := checkargs.Split(args)
		return a.Column(0)
	},
	Syntax:  "policy key cost [policy key cost ...] [ID id [TTL period]] [MAXWAIT period]",
	Summary: "Checks up to 64 limits atomically, and replies the HTTP status, headers and problem document for the caller",
	Reply:   "status headers body wait_ms limits", Rows: limitRows,
	Run: func(c *Ctx) { c.W.Error("ERR CHECK is not allowed in a script: use LIMITALL") },
}}
