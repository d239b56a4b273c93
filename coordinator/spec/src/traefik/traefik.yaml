# The add-on of `ingress: traefik`. traefik.rs fills in the words between dollar signs.
apiVersion: v1
kind: Namespace
metadata: {name: traefik}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik, namespace: traefik}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "quorate:traefik"}
rules:
  - {apiGroups: [""], resources: [configmaps, namespaces, nodes, secrets, services], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses, ingresses], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io$GATEWAY_GROUP$], resources: [ingresses/status$GATEWAY_STATUS$], verbs: [update]}
  - {apiGroups: [traefik.io$GATEWAY_GROUP$], resources: ["*"], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "quorate:traefik"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "quorate:traefik"}
subjects: [{kind: ServiceAccount, name: traefik, namespace: traefik}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: traefik
  labels: {app.kubernetes.io/managed-by: quorate}
  annotations: {ingressclass.kubernetes.io/is-default-class: "true"}
spec: {controller: traefik.io/ingress-controller}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: traefik, namespace: traefik}
data:
  # A request that could not be sent to a pod goes to the next. One that a pod has received is never repeated.
  retry.yaml: |
    http:
      middlewares:
        retry:
          retry: {attempts: 30}
---
apiVersion: v1
kind: Service
metadata:
  name: traefik
  namespace: traefik
  annotations: {quorate.dev/proxy-protocol: "true"}
spec:
  type: LoadBalancer
  loadBalancerClass: quorate.dev/haproxy
  # A node passes no connection on to another, so its drain ends all that use it. It also keeps the source address, without which
  # anyone who reaches a node port would be trusted to name the visitor.
  externalTrafficPolicy: Local
  ipFamilyPolicy: PreferDualStack
  selector: {app.kubernetes.io/name: traefik}
  ports:
    - {name: web, port: 80, targetPort: web}
    - {name: websecure, port: 443, targetPort: websecure}
---
# Traefik answers /ping before it has read the API, and would meet visitors with 404 until then. The path /started of its internal port
# leads there only once it has read both its own kinds and the Ingresses.
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: {name: started, namespace: traefik}
spec: {redirectRegex: {regex: /started, replacement: /ping}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: started
  namespace: traefik
  labels: {app.kubernetes.io/managed-by: quorate}
  annotations:
    traefik.ingress.kubernetes.io/router.entrypoints: traefik
    traefik.ingress.kubernetes.io/router.middlewares: traefik-started@kubernetescrd
spec:
  ingressClassName: traefik
  rules:
    - http: {paths: [{path: /started, pathType: Exact, backend: {service: {name: traefik, port: {name: web}}}}]}
---
# The highest priority that is not the system's. With one of the system's, a rollout's new pod would preempt the application on a full node.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: quorate-traefik}
value: 1000000000
preemptionPolicy: Never
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: traefik, namespace: traefik}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: traefik}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik, namespace: traefik, annotations: $LAYOUT$}
spec:
  replicas: $REPLICAS$
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector: {matchLabels: {app.kubernetes.io/name: traefik}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: traefik}
      annotations: $TRUSTED$
    spec:
      serviceAccountName: traefik
      priorityClassName: quorate-traefik
      terminationGracePeriodSeconds: 60
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 60}
      affinity:
        podAntiAffinity: $APART$
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 10
              preference: {matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}]}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: dynamic, configMap: {name: traefik}}
      containers:
        - name: traefik
          image: $IMAGE$
          imagePullPolicy: IfNotPresent
          args:
            - --global.checkNewVersion=false
            - --global.sendAnonymousUsage=false
            - --log.level=WARN
            - --ping=true
            - --entryPoints.traefik.address=:8080
            - --entryPoints.web.address=:8000
            - --entryPoints.web.asDefault=true
            - --entryPoints.web.http.middlewares=retry@file
            - --entryPoints.web.proxyProtocol.trustedIPs=$(TRUSTED_ADDRESSES)
            # The default of a minute would end long uploads.
            - --entryPoints.web.transport.respondingTimeouts.readTimeout=1h
            - --entryPoints.web.transport.lifeCycle.graceTimeOut=50s
            - --entryPoints.websecure.address=:8443
            - --entryPoints.websecure.asDefault=true
            - --entryPoints.websecure.http.tls=true
            - --entryPoints.websecure.http.middlewares=retry@file
            - --entryPoints.websecure.proxyProtocol.trustedIPs=$(TRUSTED_ADDRESSES)
            - --entryPoints.websecure.transport.respondingTimeouts.readTimeout=1h
            - --entryPoints.websecure.transport.lifeCycle.graceTimeOut=50s
            # Visitors get past a lost machine's pods even while Traefik hears nothing from the API. A visit may meet several of them in a
            # row, so each attempt is short. The next one also makes up for a lost packet.
            - --serversTransport.forwardingTimeouts.dialTimeout=200ms
            - --serversTransport.forwardingTimeouts.idleConnTimeout=2s
            - --providers.providersThrottleDuration=200ms
            - --providers.file.directory=/dynamic
            - --providers.kubernetesCRD=true
            - --providers.kubernetesCRD.allowEmptyServices=true
            - --providers.kubernetesIngress=true
            - --providers.kubernetesIngress.allowEmptyServices=true
            - --providers.kubernetesIngress.ingressEndpoint.publishedService=traefik/traefik
          env:
            - name: TRUSTED_ADDRESSES
              valueFrom: {fieldRef: {fieldPath: "metadata.annotations['quorate.dev/trusted-addresses']"}}
            # The Kubernetes client leaves a lost API server after 3 seconds instead of 45. Until then, Traefik misses that pods are withdrawn.
            - {name: HTTP2_READ_IDLE_TIMEOUT_SECONDS, value: "1"}
            - {name: HTTP2_PING_TIMEOUT_SECONDS, value: "2"}
          ports:
            - {name: web, containerPort: 8000}
            - {name: websecure, containerPort: 8443}
            - {name: traefik, containerPort: 8080}
          # It passes after a minute anyway, or one missing or unreadable object would keep every new pod from serving.
          startupProbe:
            exec:
              command: [sh, -c, "for _ in `seq 60`; do wget -q -Y off -O /dev/null http://127.0.0.1:8080/started && break; sleep 1; done"]
            periodSeconds: 1
            timeoutSeconds: 120
            failureThreshold: 60
          readinessProbe: {httpGet: {path: /ping, port: traefik}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 5}
          livenessProbe: {httpGet: {path: /ping, port: traefik}, initialDelaySeconds: 30, timeoutSeconds: 10, failureThreshold: 6}
          # Until then, the load balancers may still send it connections.
          lifecycle: {preStop: {sleep: {seconds: 6}}}
          # On a busy node, the request is also its share of the CPUs.
          resources: {requests: $REQUESTS$}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: dynamic, mountPath: /dynamic, readOnly: true}
