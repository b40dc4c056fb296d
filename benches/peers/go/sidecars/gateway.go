package main

import (
	"fmt"
	"strconv"

	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"

	"portolan-peer/internal/peer"
)

// In a gateway, each group has all services. So all groups share one set of each type, which is encoded and hashed once.
type gateway struct {
	*mesh
	// The edit of one route and a new service encode only their own host.
	hosts      []host
	routeEdits int
}

func (g *gateway) load() {
	g.makeServices()
	g.publishAllClusters()
	each(g.groups, g.publishEndpoints)
	g.publish("0", peer.NewSet(resource.ListenerType, makeListener()))
	g.changeRoutes()
}

func (g *gateway) changeEndpoints() {
	g.setEndpoints(edited, g.endpointRevision)
}

func (g *gateway) changeRoutes() {
	g.hosts = makeHosts(g.routeRevision, g.serviceCount)
	g.editRoute()
}

func (g *gateway) editRoute() {
	g.hosts[common] = makeHost(common, g.routeRevision+g.routeEdits*routeEdit)
	g.publishAllRoutes()
}

func (g *gateway) addService() {
	added := g.serviceCount
	g.serviceCount++
	// The endpoints keep their SotW version, so they must exist before a proxy subscribes to them.
	g.setEndpoints(added, 0)
	g.publishAllClusters()
	g.hosts = append(g.hosts, makeHost(added, g.routeRevision))
	g.publishAllRoutes()
}

func (g *gateway) setEndpoints(service, revision int) {
	g.endpoints = g.endpoints.With(peer.NewSet(resource.EndpointType, peer.Assignment(service, revision)))
	each(g.groups, g.publishEndpoints)
}

func (g *gateway) publishAllClusters() {
	g.publish(strconv.Itoa(g.serviceCount), g.clusters.Select(names[:g.serviceCount]))
}

func (g *gateway) publishAllRoutes() {
	routes := &route.RouteConfiguration{Name: "routes"}
	for _, host := range g.hosts {
		routes.VirtualHosts = append(routes.VirtualHosts, host.message)
	}
	version := fmt.Sprint(g.routeRevision, ".", g.routeEdits, ".", g.serviceCount)
	g.publish(version, peer.NewSet(resource.RouteType, routes))
}

func (g *gateway) publish(version string, set *peer.Set) {
	each(g.groups, func(to group) { g.cache.Publish(to.name, version, set) })
}
