package state

import "github.com/stint-dev/stint/cluster/internal/seeded"

// Has overrides the method of seeded.Switch, which is constantly false without the tag stintbugs.
func (s bugSwitch) Has(bug seeded.Bug) bool { return s.Selected == bug }
