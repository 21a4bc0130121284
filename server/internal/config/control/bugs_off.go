//go:build !stintbugs

package control

import "context"

// injectRestartBug does nothing in normal builds. With the build tag stintbugs, it can inject a bug that makes a
// restart count as a file edit.
func (c *Controller) injectRestartBug(context.Context) {}
