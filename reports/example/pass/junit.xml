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
        <testcase name="example-pass" classname="run" time="0.000"/>
        <testcase name="divergence" classname="check" time="0.000"/>
        <testcase name="collectors" classname="check" time="0.000"/>
        <testcase name="oversell" classname="check" time="0.000"/>
        <testcase name="conservation" classname="check" time="0.000"/>
        <testcase name="revenue" classname="check" time="0.000"/>
        <testcase name="ledger" classname="check" time="0.000"/>
        <testcase name="answers" classname="check" time="0.000"/>
        <testcase name="indexes" classname="check" time="0.000"/>
        <testcase name="real_time" classname="check" time="0.000"/>
        <testcase name="authorship" classname="check" time="0.000"/>
        <testcase name="branch" classname="check" time="0.000"/>
        <testcase name="reads" classname="check" time="0.000"/>
        <testcase name="sessions" classname="check" time="0.000"/>
        <testcase name="responses" classname="check" time="0.000"/>
        <testcase name="replicas" classname="check" time="0.000"/>
        <testcase name="recovery" classname="check" time="0.000"/>
        <testcase name="logs" classname="check" time="0.000"/>
        <testcase name="holds" classname="check" time="0.000">
            <skipped message="not checked: no ticket was reserved">not checked: no ticket was reserved</skipped>
        </testcase>
        <testcase name="locks" classname="check" time="0.000">
            <skipped message="not checked: no buyer acquired a lock">not checked: no buyer acquired a lock</skipped>
        </testcase>
        <testcase name="refusal" classname="check" time="0.000">
            <skipped message="not checked: no order was rejected as sold out">not checked: no order was rejected as sold out</skipped>
        </testcase>
        <testcase name="raft" classname="check" time="0.000">
            <skipped message="not checked: the protocol was not recorded (cluster.record_protocol)">not checked: the protocol was not recorded (cluster.record_protocol)</skipped>
        </testcase>
        <testcase name="durability" classname="check" time="0.000">
            <skipped message="not checked: the protocol was not recorded (cluster.record_protocol)">not checked: the protocol was not recorded (cluster.record_protocol)</skipped>
        </testcase>
        <testcase name="serializable" classname="check" time="0.000">
            <skipped message="not checked: no serializable read was made">not checked: no serializable read was made</skipped>
        </testcase>
        <testcase name="watch" classname="check" time="0.000">
            <skipped message="not checked: no client received anything on a watch">not checked: no client received anything on a watch</skipped>
        </testcase>
        <testcase name="leases" classname="check" time="0.000">
            <skipped message="not checked: no lease had a key, or was renewed or revoked">not checked: no lease had a key, or was renewed or revoked</skipped>
        </testcase>
        <testcase name="exclusion" classname="check" time="0.000">
            <skipped message="not checked: no call of the lock or election API succeeded">not checked: no call of the lock or election API succeeded</skipped>
        </testcase>
        <testcase name="authorization" classname="check" time="0.000">
            <skipped message="not checked: no client acted as a user with limited permissions">not checked: no client acted as a user with limited permissions</skipped>
        </testcase>
        <testcase name="alarms" classname="check" time="0.000">
            <skipped message="not checked: no client raised an alarm">not checked: no client raised an alarm</skipped>
        </testcase>
        <testcase name="compaction" classname="check" time="0.000">
            <skipped message="not checked: nothing was compacted">not checked: nothing was compacted</skipped>
        </testcase>
        <testcase name="errors" classname="check" time="0.000">
            <skipped message="not checked: no request was rejected with an error of the API">not checked: no request was rejected with an error of the API</skipped>
        </testcase>
        <testcase name="snapshot" classname="check" time="0.000">
            <skipped message="not checked: the cluster did not start from a snapshot">not checked: the cluster did not start from a snapshot</skipped>
        </testcase>
        <testcase name="availability" classname="check" time="0.000">
            <skipped message="not checked: no probes were sent (cluster.check_availability)">not checked: no probes were sent (cluster.check_availability)</skipped>
        </testcase>
    </testsuite>
</testsuites>
