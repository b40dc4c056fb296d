package main

import (
	"fmt"
	"slices"

	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"

	"portolan-peer/internal/peer"
)

// In a gateway, each group has all services. So all groups share one set of each type, which is encoded and hashed once.
type gateway struct {
	*mesh
	hasVHDS bool
	// A change encodes only its own hosts. They are in inlineHosts, or with VHDS in discoveredHosts.
	inlineHosts       [services + maxAdded]*route.VirtualHost
	discoveredHosts   *peer.Set
	routeEdits, moves int
	// The last move whose cluster got its endpoints afterwards.
	filled int
}

// targetOfMove returns the number of the cluster of the moved service after this number of moves.
func targetOfMove(moves int) int {
	if moves == 0 {
		return moved
	}
	return services + maxAdded + moves - 1
}

func (g *gateway) load() {
	g.makeServices()
	g.publishAllClusters()
	if g.moves > 0 {
		g.setEndpoints(peer.Assignment(targetOfMove(g.moves), 0), names[moved])
	} else {
		g.publishAllEndpoints()
	}
	g.publish("0", peer.NewSet(resource.ListenerType, makeListener()))
	if g.hasVHDS {
		routes := &route.RouteConfiguration{Name: "routes", Vhds: &route.Vhds{ConfigSource: ads}}
		g.publish("0", peer.NewSet(resource.RouteType, routes))
	}
	g.changeRoutes()
}

func (g *gateway) changeEndpoints() {
	g.setEndpoints(peer.Assignment(edited, g.endpointRevision))
}

func (g *gateway) changeRoutes() {
	g.publishHosts(0, g.serviceCount)
}

func (g *gateway) editRoute() {
	g.publishHosts(common, 1)
}

func (g *gateway) addService() {
	added := g.serviceCount
	g.serviceCount++
	// The endpoints keep their SotW version, so they must exist before a proxy subscribes to them.
	g.setEndpoints(peer.Assignment(added, 0))
	g.publishAllClusters()
	g.publishHosts(added, 1)
}

// move publishes each type once, and waits for no proxy. That is the cheapest move, although a real proxy can lose requests in it.
func (g *gateway) move(moves int, assignment types.Resource) {
	previous := names[targetOfMove(g.moves)]
	g.moves = moves
	g.setEndpoints(assignment, previous)
	g.publishAllClusters()
	g.publishHosts(moved, 1)
}

func (g *gateway) fill(move int) {
	g.filled = move
	g.setEndpoints(peer.Assignment(targetOfMove(move), 0))
}

func (g *gateway) setEndpoints(assignment types.Resource, removed ...string) {
	g.endpoints = g.endpoints.With(peer.NewSet(resource.EndpointType, assignment), removed...)
	g.publishAllEndpoints()
}

func (g *gateway) publishAllEndpoints() {
	g.publish(fmt.Sprint(g.endpointRevision, ".", g.filled), g.endpoints)
}

func (g *gateway) publishAllClusters() {
	clusters := slices.Clone(names[:g.serviceCount])
	clusters[moved] = names[targetOfMove(g.moves)]
	g.publish(fmt.Sprint(g.serviceCount, ".", g.moves), g.clusters.Select(clusters))
}

// publishHosts publishes the routes after a change of count hosts.
func (g *gateway) publishHosts(first, count int) {
	version := fmt.Sprint(g.routeRevision, ".", g.routeEdits, ".", g.serviceCount, ".", g.moves)
	if g.hasVHDS {
		var changed []types.Resource
		for i := first; i < first+count; i++ {
			host := g.currentHost(i)
			host.Name = "routes/" + host.Name
			changed = append(changed, host)
		}
		g.discoveredHosts = g.discoveredHosts.With(peer.NewSet(resource.VirtualHostType, changed...))
		g.publish(version, g.discoveredHosts)
		return
	}
	for i := first; i < first+count; i++ {
		g.inlineHosts[i] = encodeHost(g.currentHost(i)).message
	}
	routes := &route.RouteConfiguration{Name: "routes", VirtualHosts: g.inlineHosts[:g.serviceCount]}
	g.publish(version, peer.NewSet(resource.RouteType, routes))
}

func (g *gateway) currentHost(i int) *route.VirtualHost {
	switch i {
	case common:
		return makeHost(i, i, g.routeRevision+g.routeEdits*routeEdit)
	case moved:
		return makeHost(i, targetOfMove(g.moves), g.routeRevision)
	default:
		return makeHost(i, i, g.routeRevision)
	}
}

func (g *gateway) publish(version string, set *peer.Set) {
	each(g.groups, func(to group) { g.cache.Publish(to.name, version, set) })
}
