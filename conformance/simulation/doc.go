// Package simulation runs whole clusters in a synctest bubble, on a simulated clock, network and disk. A seeded operator
// changes the cluster through lacewing ctl while random devices use it, and a model checks the delivery guarantees. DESIGN.md
// explains how to run and extend it.
package simulation
