//go:build race

package keytable

const raceDetector = true
