package state

import "github.com/stint-dev/stint/cluster/internal/seeded"

// bugSwitch lets this package's tests turn on seeded bugs without the tag stintbugs: bugs_test.go overrides Has.
type bugSwitch struct{ seeded.Switch }
