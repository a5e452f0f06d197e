package cluster

import "github.com/lacewing-mqtt/lacewing/cluster/registry"

// Affinity lets the tests with real nodes find out which node adopts a home first.
var Affinity = registry.Affinity
