<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="33" failures="0" errors="0">
    <testsuite name="example-pass" tests="33" skipped="15" errors="0" failures="0">
        <properties>
            <property name="seed" value="1"/>
            <property name="strategy" value="optimistic"/>
            <property name="etcd" value="3.7.5"/>
            <property name="members" value="3"/>
            <property name="ticketcd" value="0.1.0"/>
            <property name="scenario_sha256" value="c7b593fb86a21347cf2c65e3c500ef2ea866d7749f6f2743d11c63ac5083a6e4"/>
        </properties>
        <testcase name="example-pass" classname="example-pass.run" time="0.000"/>
        <testcase name="divergence" classname="example-pass.check" time="0.000"/>
        <testcase name="collectors" classname="example-pass.check" time="0.000"/>
        <testcase name="oversell" classname="example-pass.check" time="0.000"/>
        <testcase name="conservation" classname="example-pass.check" time="0.000"/>
        <testcase name="revenue" classname="example-pass.check" time="0.000"/>
        <testcase name="ledger" classname="example-pass.check" time="0.000"/>
        <testcase name="answers" classname="example-pass.check" time="0.000"/>
        <testcase name="indexes" classname="example-pass.check" time="0.000"/>
        <testcase name="real_time" classname="example-pass.check" time="0.000"/>
        <testcase name="authorship" classname="example-pass.check" time="0.000"/>
        <testcase name="branch" classname="example-pass.check" time="0.000"/>
        <testcase name="reads" classname="example-pass.check" time="0.000"/>
        <testcase name="sessions" classname="example-pass.check" time="0.000"/>
        <testcase name="responses" classname="example-pass.check" time="0.000"/>
        <testcase name="replicas" classname="example-pass.check" time="0.000"/>
        <testcase name="recovery" classname="example-pass.check" time="0.000"/>
        <testcase name="logs" classname="example-pass.check" time="0.000"/>
        <testcase name="holds" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no ticket was reserved">not checked: no ticket was reserved</skipped>
        </testcase>
        <testcase name="locks" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no buyer acquired a lock">not checked: no buyer acquired a lock</skipped>
        </testcase>
        <testcase name="refusal" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no order was rejected as sold out">not checked: no order was rejected as sold out</skipped>
        </testcase>
        <testcase name="raft" classname="example-pass.check" time="0.000">
            <skipped message="not checked: the protocol was not recorded (cluster.record_protocol)">not checked: the protocol was not recorded (cluster.record_protocol)</skipped>
        </testcase>
        <testcase name="durability" classname="example-pass.check" time="0.000">
            <skipped message="not checked: the protocol was not recorded (cluster.record_protocol)">not checked: the protocol was not recorded (cluster.record_protocol)</skipped>
        </testcase>
        <testcase name="serializable" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no serializable read was made">not checked: no serializable read was made</skipped>
        </testcase>
        <testcase name="watch" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no client received anything on a watch">not checked: no client received anything on a watch</skipped>
        </testcase>
        <testcase name="leases" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no lease had a key, or was renewed or revoked">not checked: no lease had a key, or was renewed or revoked</skipped>
        </testcase>
        <testcase name="exclusion" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no call of the lock or election API succeeded">not checked: no call of the lock or election API succeeded</skipped>
        </testcase>
        <testcase name="authorization" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no client acted as a user with limited permissions">not checked: no client acted as a user with limited permissions</skipped>
        </testcase>
        <testcase name="alarms" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no client raised an alarm">not checked: no client raised an alarm</skipped>
        </testcase>
        <testcase name="compaction" classname="example-pass.check" time="0.000">
            <skipped message="not checked: nothing was compacted">not checked: nothing was compacted</skipped>
        </testcase>
        <testcase name="errors" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no request was rejected with an error of the API">not checked: no request was rejected with an error of the API</skipped>
        </testcase>
        <testcase name="snapshot" classname="example-pass.check" time="0.000">
            <skipped message="not checked: the cluster did not start from a snapshot">not checked: the cluster did not start from a snapshot</skipped>
        </testcase>
        <testcase name="availability" classname="example-pass.check" time="0.000">
            <skipped message="not checked: no probes were sent (cluster.check_availability)">not checked: no probes were sent (cluster.check_availability)</skipped>
        </testcase>
    </testsuite>
</testsuites>
