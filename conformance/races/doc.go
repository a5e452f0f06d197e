// Package races searches for rare interleavings. Its tests repeat reconnects and simultaneous publications against real nodes with seven
// event loops, and check what subscribers get.
//
// The flag -build selects the nodes. With "perturbed", they pause at random around the locks of the engine, the drivers and the registry.
// With "race", the whole program runs under the race detector. "make races" runs both. The flag -program names another binary, and
// -rounds sets the number of repetitions.
package races
