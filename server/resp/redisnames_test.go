package resp

import (
	"strings"
	"testing"
)

// COMMAND LIST prints some names in upper case, but callers look up lower case.
func TestEveryNameIsFoundInLowerCase(t *testing.T) {
	for name := range strings.FieldsSeq(strings.ToLower(redisCommands)) {
		if !IsRedisCommand(name) {
			t.Errorf("Has(%q) is false", name)
		}
	}
}
