//go:build unix && !race

package sim

const quickSeeds = 18
