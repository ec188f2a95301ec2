# Runs two processes of the app "orders", serving HTTP at orders:8080. See production.md.
apiVersion: v1
kind: Service
metadata:
  name: orders
  labels: {app.kubernetes.io/name: orders}
spec:
  selector: {app.kubernetes.io/name: orders}
  ports:
    - {name: http, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: orders
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: orders}
---
apiVersion: apps/v1
kind: StatefulSet # a restarted pod keeps its volume, so it doesn't have to restore its state
metadata:
  name: orders
spec:
  serviceName: orders
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: orders}
  template:
    metadata:
      labels: {app.kubernetes.io/name: orders}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8080"}
    spec:
      terminationGracePeriodSeconds: 90 # open requests can take 30 seconds, draining 15, and the last commit 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: orders}
      containers:
        - name: app
          image: YOUR-REGISTRY/orders:1.0.0
          args:
            - --command-config=/etc/orders/client.properties
            - --create-topics=false
          env:
            - name: LEAT_QUERY_TOKEN # lets the processes query each other's tables, and lets you recover a lost topic from them
              valueFrom: {secretKeyRef: {name: orders, key: query-token}}
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          lifecycle:
            preStop: {sleep: {seconds: 5}} # waits for the Service to stop sending requests; needs Kubernetes 1.30
          resources:
            requests: {cpu: "1", memory: 1536Mi}
            limits: {memory: 1536Mi} # the app takes two thirds as its budget
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/orders, readOnly: true}
      volumes:
        - name: config
          secret: {secretName: orders, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
