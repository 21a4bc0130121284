package dispatch

import (
	"regexp"
	"strings"

	"github.com/stint-dev/stint/server/resp"
)

// An error from a script or transaction may contain arbitrary text, including secrets, so only the parts that stint
// generated are logged.

var unknownScriptCommand = regexp.MustCompile(`^ERR Unknown Redis command called from script: stint lacks '([^']*)'`)

// unknownCommandName returns the name of the unknown command that a script has called.
func unknownCommandName(line string) string {
	if m := unknownScriptCommand.FindStringSubmatch(line); m != nil && resp.IsRedisCommand(m[1]) {
		return m[1]
	}
	return redacted // not a Redis command
}

// loggableErrors matches stint's common errors for scripts and transactions. A match contains no client-supplied
// text.
var loggableErrors = regexp.MustCompile(strings.Join([]string{
	`the script was stopped and has changed nothing: (?:it (?:needed|ran for|worked for|published) more than [0-9.]+(?: MiB|m?s)|SCRIPT KILL came)`,
	`Error compiling script`,
	`This Redis command is not allowed from script`,
	`Wrong number of args calling Redis command from script`,
	`Write commands are not allowed from read-only scripts`,
	`Lua redis lib command arguments must be strings or integers`,
	`Number of keys can't be (?:negative|greater than number of args)`,
	`Script attempted to access nonexistent global variable`,
	`attempt to (?:call|compare|concatenate|index|perform arithmetic)`,
	`value is not (?:an integer or out of range|a valid float)`,
	`increment or decrement would overflow`,
	`invalid expire time`,
	`syntax error`,
	`this would change more at a time than a cluster can agree on: want at most 4 MiB`,
	`with shards, scripts and transactions cannot change policies or the overrides of networks, nor work on all keys`,
	`a script may only use keys in the slot of those that it declares`,
	`Keys in request don't hash to the same slot`,
	`Transaction discarded because of previous errors`,
}, "|"))

var policyName = regexp.MustCompile(`^ERR unknown (?:policy|rule) '[^']*'`)

// loggableErrorText returns the part of a script or transaction error that is safe to log, or "".
func loggableErrorText(line string, c errorCause) string {
	if c == causeUnknownPolicy { // a policy name is not secret, so log it as for other commands
		return policyName.FindString(line)
	}
	return loggableErrors.FindString(line)
}
