package main

import (
	"fmt"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	cors "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/cors/v3"
	grpcweb "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/grpc_web/v3"
	limit "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/local_ratelimit/v3"
	router "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	inspector "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/listener/tls_inspector/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	common "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	wrap "google.golang.org/protobuf/types/known/wrapperspb"

	"portolan-peer/internal/peer"
)

const (
	routesName         = "routes-all-other"
	defaultCertificate = "cert-all-other"
)

// gateway builds the same resources as benches/plain/src/translator.rs.
type gateway struct {
	certificateChain, privateKey []byte
	// isVarying sets each service's own values, as the varying patches do.
	isVarying bool
}

func (g gateway) translate(services []service) map[resource.Type][]types.Resource {
	out := map[resource.Type][]types.Resource{}
	add := func(typeURL resource.Type, message proto.Message) { out[typeURL] = append(out[typeURL], message) }
	var hosts []*route.VirtualHost
	chains := []*listener.FilterChain{makeChain(defaultCertificate, 60)}
	authority := &tls.CertificateValidationContext{TrustedCa: inline(g.certificateChain)}
	add(resource.SecretType, &tls.Secret{Name: "ca", Type: &tls.Secret_ValidationContext{ValidationContext: authority}})
	add(resource.SecretType, g.makeCertificate(defaultCertificate))
	for _, s := range services {
		statName, routeIdleSeconds, streamIdleSeconds := "", int64(300), int64(60)
		if g.isVarying {
			statName, routeIdleSeconds, streamIdleSeconds = s.name, s.idleSeconds, s.idleSeconds
		}
		add(resource.ClusterType, makeCluster(s.name, statName))
		add(resource.EndpointType, makeAssignment(s))
		hosts = append(hosts, makeHost(s, routeIdleSeconds))
		if s.hasCertificate {
			add(resource.SecretType, g.makeCertificate("cert-"+s.name))
			chain := makeChain("cert-"+s.name, streamIdleSeconds)
			chain.FilterChainMatch = &listener.FilterChainMatch{ServerNames: []string{s.name + ".example.com"}}
			chains = append(chains, chain)
		}
	}
	add(resource.RouteType, &route.RouteConfiguration{Name: routesName, VirtualHosts: hosts, InternalOnlyHeaders: []string{"x-" + group}})
	inspects := &listener.ListenerFilter_TypedConfig{TypedConfig: pack(&inspector.TlsInspector{})}
	add(resource.ListenerType, &listener.Listener{
		Name: "https", Address: address(20001), FilterChains: chains,
		ListenerFilters: []*listener.ListenerFilter{{Name: "envoy.filters.listener.tls_inspector", ConfigType: inspects}},
	})
	return out
}

func makeCluster(name, statName string) *cluster.Cluster {
	authority := &tls.CommonTlsContext_ValidationContextSdsSecretConfig{ValidationContextSdsSecretConfig: &tls.SdsSecretConfig{Name: "ca", SdsConfig: ads()}}
	return &cluster.Cluster{
		Name:                 name,
		AltStatName:          statName,
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_EDS},
		EdsClusterConfig:     &cluster.Cluster_EdsClusterConfig{EdsConfig: ads()},
		ConnectTimeout:       seconds(2),
		CommonLbConfig:       &cluster.Cluster_CommonLbConfig{HealthyPanicThreshold: &common.Percent{Value: 10}},
		OutlierDetection:     &cluster.OutlierDetection{Consecutive_5Xx: wrap.UInt32(5), AlwaysEjectOneHost: wrap.Bool(true)},
		HealthChecks: []*core.HealthCheck{{
			Timeout: seconds(1), Interval: seconds(3600), NoTrafficInterval: seconds(3600),
			UnhealthyThreshold: wrap.UInt32(3), HealthyThreshold: wrap.UInt32(2),
			HealthChecker: &core.HealthCheck_HttpHealthCheck_{HttpHealthCheck: &core.HealthCheck_HttpHealthCheck{Path: "/healthz"}},
		}},
		TransportSocket: tlsSocket(&tls.UpstreamTlsContext{
			Sni: name + ".internal", AutoSniSanValidation: true, CommonTlsContext: &tls.CommonTlsContext{ValidationContextType: authority},
		}),
	}
}

func makeAssignment(s service) *endpoint.ClusterLoadAssignment {
	zones := []*endpoint.LocalityLbEndpoints{
		zone("a", 20002, 20003),
		zone(fmt.Sprintf("edit-%06d", s.endpointEdit), 20004+s.endpointEdit%2),
	}
	return &endpoint.ClusterLoadAssignment{ClusterName: s.name, Endpoints: zones}
}

func zone(name string, ports ...int) *endpoint.LocalityLbEndpoints {
	result := &endpoint.LocalityLbEndpoints{Locality: &core.Locality{Zone: name}, LoadBalancingWeight: wrap.UInt32(uint32(len(ports)))}
	for _, port := range ports {
		host := &endpoint.LbEndpoint_Endpoint{Endpoint: &endpoint.Endpoint{Address: address(port)}}
		result.LbEndpoints = append(result.LbEndpoints, &endpoint.LbEndpoint{HostIdentifier: host})
	}
	return result
}

func makeHost(s service, idleSeconds int64) *route.VirtualHost {
	to := func(prefix string) *route.Route {
		return &route.Route{
			Match:  &route.RouteMatch{PathSpecifier: &route.RouteMatch_Prefix{Prefix: prefix}},
			Action: &route.Route_Route{Route: &route.RouteAction{ClusterSpecifier: &route.RouteAction_Cluster{Cluster: s.name}}},
		}
	}

	login := to("/")
	always := &core.RuntimeFractionalPercent{DefaultValue: &common.FractionalPercent{Numerator: 100}}
	login.Match.PathSpecifier = &route.RouteMatch_Path{Path: "/login"}
	login.TypedPerFilterConfig = map[string]*anypb.Any{"limit": pack(&limit.LocalRateLimit{
		StatPrefix: "http_local_rate_limiter", FilterEnabled: always, FilterEnforced: always,
		TokenBucket: &common.TokenBucket{MaxTokens: 100, TokensPerFill: wrap.UInt32(100), FillInterval: seconds(1)},
	})}

	items := to("/")
	items.Match.PathSpecifier = &route.RouteMatch_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: "/" + s.name + "/v[0-9]+/items/[a-z0-9-]+"}}

	api := to("/api/")
	api.GetRoute().Timeout = seconds(10)
	api.GetRoute().RetryPolicy = &route.RetryPolicy{RetryOn: "connect-failure,reset", NumRetries: wrap.UInt32(2)}
	origin := &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: "https://" + s.name + ".example.com"}}
	api.TypedPerFilterConfig = map[string]*anypb.Any{"cors": pack(&cors.CorsPolicy{AllowOriginStringMatch: []*matcher.StringMatcher{origin}})}

	events := to(fmt.Sprintf("/edit-%06d/", s.routeEdit))
	events.GetRoute().IdleTimeout = seconds(idleSeconds)

	return &route.VirtualHost{Name: s.name, Domains: []string{s.name + ".example.com"}, Routes: []*route.Route{login, items, api, events, to("/")}}
}

func makeChain(certificate string, idleSeconds int64) *listener.FilterChain {
	filter := func(name string, config proto.Message) *hcm.HttpFilter {
		return &hcm.HttpFilter{Name: name, ConfigType: &hcm.HttpFilter_TypedConfig{TypedConfig: pack(config)}}
	}
	manager := pack(&hcm.HttpConnectionManager{
		StatPrefix: routesName, NormalizePath: wrap.Bool(true), MergeSlashes: true,
		RequestHeadersTimeout: seconds(10), StreamIdleTimeout: seconds(idleSeconds),
		PathWithEscapedSlashesAction: hcm.HttpConnectionManager_UNESCAPE_AND_REDIRECT,
		RouteSpecifier:               &hcm.HttpConnectionManager_Rds{Rds: &hcm.Rds{ConfigSource: ads(), RouteConfigName: routesName}},
		HttpFilters: []*hcm.HttpFilter{
			filter("cors", &cors.Cors{}), filter("limit", &limit.LocalRateLimit{StatPrefix: "http_local_rate_limiter"}),
			filter("grpc_web", &grpcweb.GrpcWeb{}), filter("envoy.filters.http.router", &router.Router{}),
		},
	})
	return &listener.FilterChain{
		Filters: []*listener.Filter{{Name: "envoy.filters.network.http_connection_manager", ConfigType: &listener.Filter_TypedConfig{TypedConfig: manager}}},
		TransportSocket: tlsSocket(&tls.DownstreamTlsContext{CommonTlsContext: &tls.CommonTlsContext{
			AlpnProtocols:                  []string{"h2", "http/1.1"},
			TlsCertificateSdsSecretConfigs: []*tls.SdsSecretConfig{{Name: certificate, SdsConfig: ads()}},
		}}),
	}
}

func inline(bytes []byte) *core.DataSource {
	return &core.DataSource{Specifier: &core.DataSource_InlineBytes{InlineBytes: bytes}}
}

func (g gateway) makeCertificate(name string) *tls.Secret {
	pair := &tls.TlsCertificate{CertificateChain: inline(g.certificateChain), PrivateKey: inline(g.privateKey)}
	return &tls.Secret{Name: name, Type: &tls.Secret_TlsCertificate{TlsCertificate: pair}}
}

func ads() *core.ConfigSource {
	return &core.ConfigSource{ResourceApiVersion: core.ApiVersion_V3, ConfigSourceSpecifier: &core.ConfigSource_Ads{Ads: &core.AggregatedConfigSource{}}}
}

func address(port int) *core.Address {
	socket := &core.SocketAddress{Address: "127.0.0.1", PortSpecifier: &core.SocketAddress_PortValue{PortValue: uint32(port)}}
	return &core.Address{Address: &core.Address_SocketAddress{SocketAddress: socket}}
}

func tlsSocket(context proto.Message) *core.TransportSocket {
	return &core.TransportSocket{Name: "envoy.transport_sockets.tls", ConfigType: &core.TransportSocket_TypedConfig{TypedConfig: pack(context)}}
}

func seconds(count int64) *durationpb.Duration { return &durationpb.Duration{Seconds: count} }

func pack(message proto.Message) *anypb.Any { return peer.Must(anypb.New(message)) }
