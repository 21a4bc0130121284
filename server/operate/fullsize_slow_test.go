//go:build slow && !race

package operate

import "testing"

func TestManyStrangeReplies(t *testing.T) { strangeReplies(t, 5000) }

func TestItPassesWhenItIsSaidToAtFullSize(t *testing.T) { passesWhenItIsSaidTo(t, 120) }

func TestOptionsKeepTimesTrueAtFullSize(t *testing.T) { checkOptionSeeds(t, 10_000) }
