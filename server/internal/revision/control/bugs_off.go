//go:build !stintbugs

package control

import "context"

// injectRestartBug is where a program built with the tag stintbugs can make a restart count as an edit.
func (c *Controller) injectRestartBug(context.Context) {}
