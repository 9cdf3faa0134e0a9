package replica

import (
	"errors"
	"flag"
	"testing"
	"testing/synctest"
)

var (
	simSeeds = flag.Int("sim.seeds", 60, "runs of the simulator")
	simSteps = flag.Int("sim.steps", 1500, "steps of a run")
	simSeed  = flag.Uint64("sim.seed", 0, "run only this seed and log its events")
)

func simulate(t *testing.T, seed uint64, m mutant, steps int, trace func(string, ...any)) (s *sim, err error) {
	synctest.Test(t, func(*testing.T) {
		s = newSim(seed, m, trace)
		err = s.run(steps)
	})
	return s, err
}

func discardTrace(string, ...any) {}

// Under random faults, no acknowledged record is lost, and no record of an old epoch is
// acknowledged after a newer epoch has begun without it.
func TestSimulatedFaultsLoseNoAcknowledgedRecord(t *testing.T) {
	seeds, from := *simSeeds, uint64(1)
	if testing.Short() {
		seeds = min(seeds, 6)
	}
	trace := discardTrace
	if *simSeed != 0 {
		seeds, from = 1, *simSeed
		trace = t.Logf
	}

	var records, failovers, faults int
	for seed := from; seed < from+uint64(seeds); seed++ {
		s, err := simulate(t, seed, noMutant, *simSteps, trace)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		records += s.recordCount
		failovers += s.failoverCount
		faults += s.faultCount
	}
	t.Logf("%d runs, %d acknowledged records, %d failovers, %d faults: nothing lost", seeds, records, failovers, faults)
}

func TestSimulationDetectsInjectedBugs(t *testing.T) {
	for _, m := range []mutant{mutantForgetsPromise, acksWithoutQuorum, mutantSkipsSync, prefersLongestJournal, ignoresDiskID} {
		t.Run(string(m), func(t *testing.T) {
			if testing.Short() && m == mutantForgetsPromise {
				t.Skip("needs more than 20 runs")
			}
			for seed := uint64(1); seed <= 2000; seed++ {
				if _, err := simulate(t, seed, m, *simSteps, discardTrace); errors.Is(err, errSafetyViolation) {
					if _, err := simulate(t, seed, mutantWithoutBug, *simSteps, discardTrace); err != nil {
						t.Fatalf("seed %d without the mutation: %v", seed, err)
					}
					t.Logf("caught with seed %d: %v", seed, err)
					return
				}
			}
			t.Error("not caught")
		})
	}
}
