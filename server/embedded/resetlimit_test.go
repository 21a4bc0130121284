package embedded

import (
	"strings"
	"testing"
)

func TestOnlyAUserWhoIsGivenResetLimitHasIt(t *testing.T) {
	const users = `user root on >root-secret ~* &* +@all
user app on >app-secret ~api:* +@limiter +@connection +@read +@write +@fast +@slow +@keyspace
user reader on >reader-secret ~* +@all -@write
user accounts on >accounts-secret ~api:* +resetlimit
`
	var log logBuffer
	s := start(t, Config{ACLFile: writeUsers(t, "", users), Logger: log.logger()})
	fillKeys(t, s)
	loginAs(t, s, "app").expect("RESETLIMIT api ann", "NOPERM .*")
	loginAs(t, s, "reader").expect("RESETLIMIT api ann", "NOPERM .*")
	loginAs(t, s, "accounts").expect("RESETLIMIT hidden ann\nRESETLIMIT api@pro ann", noKey+` \| 1`)
	if err := s.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), `action="RESETLIMIT api@pro ann" result=ok`) {
		t.Errorf("the audit log lacks the reset:\n%s", log.String())
	}
}
