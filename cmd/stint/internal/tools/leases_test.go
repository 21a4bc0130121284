package tools

import "testing"

const runningJobs = "all leases, including those of jobs that are still running"

func TestOnlyAResetReleasesLeases(t *testing.T) {
	d := newDesk(t, "POLICY SET exports concurrency 2 1h", "LIMIT exports acme 2", "LIMIT exports blocked 2", "OVERRIDE SET exports blocked BLOCK", "ACQUIRE inline 1 1h")
	d.want("why exports:acme", runningJobs)
	d.want("why exports:blocked", "Ends the block, and releases "+runningJobs)
	d.want("unblock exports:blocked", "still over its limit", "exit 0")
	for _, key := range []string{"exports:acme", "exports:blocked", "inline"} {
		d.want("unblock "+key, "To release "+runningJobs+": stint unblock "+key+" --reset", "exit 1")
		d.want("call EXISTS "+key, "1\n")
		d.want("unblock "+key+" --reset", "has released "+runningJobs, "exit 0")
		d.want("call EXISTS "+key, "0\n")
	}
}

func TestTheRemedyForABannedKeyNamesItsLeases(t *testing.T) {
	d := newDesk(t, "POLICY SET exports concurrency 2 1h BAN 1 1m 1h", "LIMIT exports acme 2")
	d.want("call LIMIT exports acme", "exit 3")
	d.want("why exports:acme", " exports:acme --reset\n      Ends the ban, and releases "+runningJobs)
}
