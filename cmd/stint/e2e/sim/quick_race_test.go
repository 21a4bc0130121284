//go:build unix && race

package sim

const quickSeeds = 6 // each takes about eight times as long
