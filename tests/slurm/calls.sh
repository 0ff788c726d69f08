#!/usr/bin/env bash
# Makes the calls that Slurm's clients make, on one idle node `node1` with 8 CPUs and 16,000 MiB, and prints each with
# its output and exit code. Job IDs and times are replaced. Debian's Slurm prints calls.txt, and so does Headroom, apart
# from differences.diff. Lines of standard error begin with `!`.
# shellcheck disable=SC2016,SC2034
ids=()
mask() {
    local script='s/[0-9]{4}-[0-9-]{5}T[0-9:]{8}/TIME/g' name
    for name in "${ids[@]}"; do
        script+="; s/(^|[^0-9A-Za-z:.,[_-]|slurm-)${!name}(\$|[^0-9A-Za-z:-]|: )/\\1$name\\2/g"
    done
    sed -E "$script; s#$PWD#DIR#g; s/StepId=[0-9]+/StepId=ID/; s/arch,[a-z0-9]{3}/arch,.../; s/ +\$//"
}
call() {
    echo "\$ $1"
    eval "$1" > .out 2> .err < /dev/null
    local code=$?
    mask < .out
    sed 's/^/! /' .err | mask
    ((code == 0)) || echo "exit $code"
}
# submit NAME COMMAND: the variable NAME gets the job's ID.
submit() {
    eval "$2" > .submitted 2> .warned < /dev/null
    local code=$?
    printf -v "$1" %s "$(grep -oE '[0-9]+' .submitted | head -1)"
    ids+=("$1")
    echo "\$ $1: $2"
    call "cat .submitted; cat .warned >&2; (exit $code)" | tail -n +2
}
await() {
    for _ in $(seq 600); do
        eval "$1" > /dev/null 2>&1 && return
        sleep 0.1
    done
    echo "never true: $1"
}
is_over() { ! squeue -h -o %F | grep -qx "$1" && ! sacct -n -j "$1" -o state | grep -qE 'RUNNING|PENDING'; }
finished() { for id; do await "is_over $id && sacct -nX -j $id | grep -q ."; done; }

# So that no ID looks like another number of the output.
while id=$(sbatch --parsable --hold --wrap true) && ((id < 60)); do :; done
scancel -u root
await '[[ -z $(squeue -h) ]]'

cat > job.sh <<'END'
#!/bin/bash
#SBATCH -J "my job"   # a comment
#SBATCH --mem 300M
##SBATCH -c 7
#SBATCH -c 2 -t 0:600

#SBATCH --signal B:USR2@30
echo "$1 $SLURM_JOB_NAME $SLURM_CPUS_PER_TASK $SLURM_CPUS_ON_NODE $SLURM_MEM_PER_NODE ${SLURM_NTASKS-none}"
#SBATCH -c 3
echo "$SLURM_JOB_ID"; echo "$SLURM_JOBID"; echo "$PWD $SLURM_SUBMIT_DIR $INHERITED"
echo "$SLURM_JOB_NODELIST $SLURM_NODELIST $SLURM_JOB_NUM_NODES $SLURM_NNODES $SLURM_TASKS_PER_NODE" >&2
echo "$SLURM_PROCID $SLURM_LOCALID $SLURM_NODEID $SLURM_JOB_PARTITION ${SLURM_RESTART_COUNT-none}"
END
echo 'echo hello' > plain.sh
printf '#!/bin/sh\r\necho hello\r\n' > dos.sh

echo '# sbatch'
submit A 'INHERITED=yes sbatch job.sh first'
submit B 'sbatch --parsable --job-n=three --comment=why --wrap "exit 3"'
submit C 'sbatch --parsable -M headroom --wrap "kill -9 \$\$"'
submit D 'sbatch --wait -o /dev/null --wrap "exit 7"'
submit E 'printf "#!/bin/sh\nenv | grep -E \"^(ONE|TWO|THREE)=\" | sort" | ONE=1 TWO=2 sbatch --export=ONE,THREE=3 -J piped -o %x.txt'
submit F 'sbatch -o missing/out --wrap true'
submit G 'sbatch -n2 --mem-per-cpu=100 -o g.out -e g.err --wrap "srun -l sh -c \"echo \\\$SLURM_PROCID of \\\$SLURM_NTASKS\" | sort; srun -n3 true || srun -n1 -o g%t.txt echo one"'
finished "$A" "$B" "$C" "$D" "$E" "$F" "$G"
call 'cat slurm-$A.out'
call 'cat piped.txt'
call 'cat g.out g0.txt; cat g.err'
call 'sbatch --no-such-option job.sh'
call 'sbatch plain.sh'
call 'sbatch dos.sh'
call 'sbatch absent.sh'
call 'sbatch --mem=1T job.sh'
call 'sbatch -c 99 job.sh > /dev/null'
call 'sbatch -t never job.sh'
call 'sbatch -d afterok:99999 --hold job.sh > /dev/null'
call 'sbatch -p nowhere --hold job.sh > /dev/null'
scancel -n 'my job'

echo '# sacct'
call 'sacct -P -o JobID,State,ExitCode -j $A,$B,$C'
call 'sacct -P -o JobID,State,ExitCode -j $G'
call 'sacct -o JobID,State,NodeList --parsable2 -j $A -j $B'
call 'sacct -X --parsable2 --clusters all --noheader --format=JobIdRaw,State --starttime 2020-01-01T00:00 --endtime now --name three'
call 'sacct -X --noheader --format=jobid,state%20 --job $D,$F'
call 'sacct -n -j $C,$F --format JobIDRaw,State,ExitCode -X -P -S 2020-01-01 -E now+1days'
call 'sacct -j $B.0 --format=Reason --noheader'
call 'sacct -X -j $A'
call 'sacct -Xp -j $A -o jobname,user,partition,alloccpus,reqmem,timelimit,nnodes,submit,start,end,workdir'
call 'sacct -o nonsense'

echo '# squeue and scancel'
submit H 'sbatch -J sleeper --wrap "trap \"echo batch\" USR1; srun sh -c \"trap \\\"echo step\\\" USR1; touch ready; while :; do sleep 1 & wait; done\" & while :; do wait; done"'
submit I 'sbatch -J array --array=0-5%2 --wrap "echo \$SLURM_ARRAY_TASK_ID \$SLURM_ARRAY_TASK_COUNT \$SLURM_ARRAY_TASK_MAX; exec sleep 600"'
submit J 'sbatch -J later -d afterany:$H --wrap true'
submit K 'sbatch -J held -H -t 1-02:03:04 -p lent --wrap true'
await "[[ -e ready && -s slurm-${I}_0.out && -s slurm-${I}_1.out ]]"
await "sacct -nX -j $I -o state | grep -c RUNNING | grep -x 2"
await "sacct -nXP -j $I -o jobid | grep -F '[2-5'"
await "sacct -nX -j $H -o state | grep RUNNING"
call 'squeue --noheader -o "%i %t" -t all -u root -j $A,$B,$H,$I,$J | sort'
call 'squeue "--format=%i|%T" --states=all --noheader --name array | sort'
call 'squeue --noheader "--format=%i %t" --job $H,$K'
call 'squeue -h -j $H -o "%T %B"'
call 'squeue --user=root --states=R,S,CG,RS,SI,SO,ST --noheader --format=%i -r | sort'
call 'squeue --user=root --states=PD,CF,RF,RH,RQ,SE --noheader --format=%i -r | sort'
call 'squeue -j $K'
call 'squeue --me -j $J,$K -o "%.8j|%5T|%r|%l|%C|%m|%D|%M" -S i'
call 'squeue -h -j $A'
call 'squeue -h -j 99998,99999'
call 'squeue -j 99999'
call 'squeue -t nonsense'
call 'sacct -o JobID,State,NodeList --parsable2 -X -j $I | sort'
call 'cat slurm-${I}_1.out'
call 'scancel --signal=USR1 $H'
await "grep step slurm-$H.out"
call 'scancel -b -s USR1 $H'
await "grep batch slurm-$H.out"
call 'cat slurm-$H.out'
call 'scancel ${I}_3 "${I}_[4-5]"'
call 'squeue -h -r -j $I -o "%i %t" | sort'
call 'scancel $A 99999'
call 'scancel --signal=USR1 $A'
call 'scancel --signal=USR1 99999'
call 'scancel'

echo '# sinfo and scontrol'
call 'sinfo -o %P'
call 'sinfo -a -o "%P %G %l %p %c %m"'
call 'sinfo'
call 'scontrol show config | grep -E "^(MinJobAge|MaxArraySize|ClusterName) "'
call 'scontrol show hostnames "a[08-10],b,c[1,3]d[1-2]"'
call 'SLURM_NODELIST=n[1-2] scontrol show hostname'
call 'scontrol show job $B | grep -oE "(JobId|JobName|JobState|ExitCode|Partition|NumCPUs|WorkDir|StdOut|Comment|Restarts)=\S*|^$"'
call 'scontrol show job 99999'
call 'scontrol release $K'
call 'scancel --name array'
call 'scancel $H'
finished "$H" "$I" "$J" "$K"
call 'sacct -XnP -o JobID,State,ExitCode -j $H,$J,$K'

echo '# srun'
call 'srun --version'
call 'srun -n2 -l sh -c "echo hi; exit \$((4 + SLURM_PROCID))" 2> /dev/null | sort; (exit ${PIPESTATUS[0]})'
call 'printf "a\nb\n" | srun -n2 wc -l'
call 'srun sh -c "echo out; echo err >&2"'
call 'srun sh -c "kill -9 \$\$"'
call 'srun no-such-program 2>&1 | sort; (exit ${PIPESTATUS[0]})'

echo '# what a job sees'
cat > sees.sh <<'END'
#!/bin/bash
umask; ulimit -Ss; ulimit -Sn; srun bash -c 'umask; ulimit -Sn; echo $((SLURM_TASK_PID == $$))'
echo "$TMPDIR $HOSTNAME $ENVIRONMENT $SLURM_MEM_PER_CPU $SLURM_JOB_GID $((SLURM_TASK_PID == $$))"
# Without the C library's own signals, from 32 on.
grep -E '^Sig(Blk|Ign)' /proc/self/status | while read -r name mask; do echo "$name $((0x$mask & 0x7fffffff))"; done
env | grep -oE '^SLURMD?_\w+' | LC_ALL=C sort
END
call '(umask 027; ulimit -Ss 9000 -Sn 900; unset TMPDIR; HOSTNAME=laptop sbatch -QW -o sees sees.sh); stat -c %a sees; cat sees'
call '(ulimit -Ss 9000 -Sn 900; sbatch -QW --propagate=STACK -o some sees.sh); grep -x "9000*" some'
call 'SBATCH_WAIT=1 sbatch -Q --wrap "exit 5"'
call 'SLURM_OVERLAP=1 sbatch -QW --wrap "mkfifo pipe; srun cat pipe & srun sh -c \"echo met > pipe\"; wait" -o met; cat met'
call '! SLURM_KILL_BAD_EXIT=1 srun -n2 sh -c "[ \$SLURM_PROCID = 1 ] && sleep 600" 2> /dev/null'
cat > pbs.sh <<'END'
#!/bin/sh
#PBS -t 1-3 -l walltime=01:00:00,mem=1500mb
echo "$((SLURM_JOB_ID < 1000)) $(squeue -h -j "$SLURM_JOB_ID" -o '%K %l' | grep "^$SLURM_ARRAY_TASK_ID ")"
END
submit L 'sbatch -W -o pbs-%j.out pbs.sh'
call 'sort pbs-*.out'

echo '# further columns and forms'
submit M 'sbatch -t 5 --wrap "exec sleep 600"'
submit N 'sbatch -d afterok:$M job.sh'
finished "$L"
# Slurm's accounting learns of the tasks of an array one by one.
await "sacct -nX -j ${L}_1 | grep COMPLETED"
await "squeue -h -t R | grep -w $M"
call 'sacct -l -j $L | head -2'
call 'sacct -DXP --units=G -j ${L}_1 -o ReqMem,MaxVMSize,AveRSS'
call 'squeue --start'
call 'squeue -j $M,$N -o "%E|%e" -S i | sed "s/:$M/:M/"'
call 'scontrol update JobId=$N JobName=renamed TimeLimit=20'
call 'scontrol show job $N | grep -oE "(JobName|JobState|TimeLimit|Command)=\S*"'
call 'scontrol show job $M | grep -oE "EndTime=\S*"'
call 'sinfo -Nl | tail -n +2'
call 'sinfo -t idle'
call 'scontrol show node node1 | grep -oE "(NodeName|CPUAlloc|CPUTot|RealMemory|State|Partitions)=\S*"'
call 'scontrol show partition guaranteed | grep -oE "\b(PartitionName|Default|MaxTime|Nodes|State|TotalCPUs)=\S*"'
call 'scontrol show node absent'
scancel "$N" "$M"
